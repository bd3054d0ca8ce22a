import { findingTag, formatOccurrenceCount } from "../harness/results/causes.ts";
import type { Result } from "../harness/results/result-schema.ts";
import {
  type BuiltInReporter,
  cellText,
  type DisplayedFailureCause,
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type ReportTable,
  type TableCell,
} from "./document.ts";
import { buildReportDocument } from "./documents/registry.ts";
import { listConsequences } from "./evidence/describe.ts";
import { escapeAndTruncate, escapeMarkdown, formatNumber } from "./format.ts";
import {
  PROPERTY_STATE_SYMBOLS,
  type PropertyTable,
  propertyStateLabel,
  propertyTableOf,
} from "./summary/properties.ts";
import { verdictWordingOf } from "./summary/verdict.ts";
import { formatEvidenceLines } from "./terminal/reporter.ts";
import { createTerminalStyles } from "./terminal/text.ts";

export const markdownReporter: BuiltInReporter = {
  name: "markdown",
  summary: "A summary for pull requests, appended to GITHUB_STEP_SUMMARY if that variable is set",
  writes: "report.md",
  onResult: (result, { environment: { GITHUB_STEP_SUMMARY: summary } }) => {
    const text = renderDocument(result, buildReportDocument(result));
    return { files: { "report.md": text }, ...(summary ? { append: { [summary]: `${text}\n` } } : {}) };
  },
};

/** A marker with which a workflow finds its own comment on a pull request. */
const commentMark = "<!-- holdfast compare -->\n";

function renderDocument(result: Result, document: ReportDocument): string {
  const { setting, overview, evidence, sections, figures, figureNotes = [], warnings = [] } = document;
  const properties = propertyTableOf(result, document);
  const { word, headline, reason, fix } = verdictWordingOf(result);
  const sign = word === undefined ? statusSign[result.status] : "▫️";
  const parts = [
    `## ${sign} ${word ?? result.status}: ${inline(headline, 800)}`,
    reason === undefined ? "" : inline(reason, 1000),
    fix === undefined ? "" : `**What helps:** ${inline(fix, 1000)}`,
    `<sub>${inline(setting, 400)}</sub>`,
    figures ? renderTable(figures) : "",
    figureNotes.map(escapeMarkdown).join(" "),
    ...(properties ? renderProperties(properties) : []),
    overview ? renderTable(overview) : "",
    ...evidence.map((block) => renderBlock(block, true)),
    ...sections.map(renderSection),
    renderList([...result.warnings, ...warnings].map((warning) => `Warning: ${escapeAndTruncate(warning, 600)}`)),
    `Run it again:\n\n${codeBlock(escapeAndTruncate(result.replay, 2000), "sh")}`,
  ];
  return `${result.kind === "compare" ? commentMark : ""}${parts.filter((part) => part !== "").join("\n\n")}\n`;
}

const statusSign = { passed: "✅", failed: "❌", unknown: "❔", interrupted: "⏸️" } as const;

function renderProperties({ groups, leftOut = "", limits, assumptions, known }: PropertyTable): string[] {
  const rows = groups.flatMap(({ arm, rows }) =>
    rows.map((row) => ({ ...row, name: arm ? `${arm}: ${row.name}` : row.name })),
  );
  // Long tables are truncated, so list the properties that did not pass first.
  const shown =
    rows.length > maxRows ? rows.toSorted((a, b) => Number(a.state === "held") - Number(b.state === "held")) : rows;
  const cells = shown.map(({ name, state, detail }) => {
    const { sign, tone } = PROPERTY_STATE_SYMBOLS[state];
    return [name, { text: `${sign} ${propertyStateLabel(state)}`, tone }, detail];
  });
  return [
    renderTable({ head: ["Property", "State", "Evidence"], align: "llt", rows: cells }),
    ...rows
      .filter(({ evidence }) => evidence.length > 0)
      .slice(0, maxCauses)
      .map(({ name, evidence }) => renderDetails(inline(name), codeBlock(evidence.slice(0, maxRows).join("\n")))),
    inline(leftOut, 1000),
    renderList([
      ...limits.map((limit) => `Not guaranteed: ${limit}`),
      ...assumptions.map((line) => `Assumed: ${line}`),
      ...known.map(({ label, text }) => `${label}: ${text}`),
    ]),
  ];
}

function renderSection({ title, lead, blocks }: ReportSection): string {
  const shown = blocks.map((block) => renderBlock(block)).filter((block) => block !== "");
  if (shown.length === 0) return "";
  return [`### ${inline(title)}`, ...(lead === undefined ? [] : [inline(lead, 600)]), ...shown].join("\n\n");
}

/**
 * Renders one block of a report as Markdown.
 * @param isInVerdict true if the verdict already gives the cause and the fix
 */
function renderBlock(block: ReportBlock, isInVerdict = false): string {
  if (typeof block === "string") return inline(block, 1500);
  if ("list" in block) return renderList(block.list);
  if ("table" in block) return renderTable(block.table);
  if ("causes" in block) return renderCauses(block.causes, isInVerdict);
  if ("code" in block) return codeBlock(escapeAndTruncate(block.code, 2000), "sh");
  if ("picture" in block) return block.instead ? renderBlock(block.instead, isInVerdict) : "";
  // In a collapsed section, list only the findings' titles, because a GitHub comment has a size limit.
  const content = block.blocks.map((one) =>
    typeof one === "object" && "causes" in one ? renderList(one.causes.map(titleOf)) : renderBlock(one),
  );
  return renderDetails(inline(block.details), content.filter((one) => one !== "").join("\n\n"));
}

function renderDetails(summary: string, content: string): string {
  return content === "" ? "" : `<details><summary>${summary}</summary>\n\n${content}\n\n</details>`;
}

const maxRows = 60;

function renderTable({ head, align, rows }: ReportTable): string {
  const line = (cells: readonly string[]) => `| ${cells.join(" | ")} |`;
  const heads = head.map((cell) => {
    const small = typeof cell === "object" && cell.small !== undefined ? `<br><sub>${inline(cell.small)}</sub>` : "";
    return `${inline(cellText(cell))}${small}`;
  });
  const left = rows.length - maxRows;
  return [
    line(heads),
    line(head.map((_, index) => (align[index] === "r" ? "--:" : ":--"))),
    ...rows.slice(0, maxRows).map((row) => line(head.map((_, index) => renderCell(row[index] ?? "")))),
    ...(left > 0 ? [`\n${formatNumber(left)} more rows are in \`report.html\`.`] : []),
  ].join("\n");
}

/** Renders a table cell. Markdown has no colours, so emoji and bold text replace them. */
function renderCell(cell: TableCell): string {
  const text = inline(cellText(cell), 1000).replace("✓", "✅").replace("✗", "❌");
  const isStrong = typeof cell === "object" && (cell.tone === "bad" || cell.tone === "strong");
  return isStrong && text !== "" ? `**${text}**` : text;
}

const maxCauses = 10;

/** Renders each failure's cause as Markdown, with its evidence in a collapsed section. */
function renderCauses(causes: readonly DisplayedFailureCause[], isInVerdict: boolean): string {
  const left = causes.length - maxCauses;
  return [
    ...causes.slice(0, maxCauses).map((cause) => renderCause(cause, isInVerdict)),
    ...(left > 0 ? [`${formatNumber(left)} more findings are in \`result.json\`.`] : []),
  ].join("\n\n");
}

function renderCause(cause: DisplayedFailureCause, isInVerdict: boolean): string {
  const { arm, title, why, fix, inherent, findings, steps = [], replay } = cause;
  const [shown] = findings;
  const limit = inherent ? " No lock with a TTL can prevent this, so it does not fail the run." : "";
  const said = [
    `**${inline(title)}${formatOccurrenceCount(cause)}**: ${inline(arm, 60)}`,
    `${inline(why, 1000)}${limit}`,
    ...(fix === undefined ? [] : [`Fix: ${inline(fix, 1000)}`]),
  ];
  const consequences = listConsequences(cause, cause.consequences);
  const proof = formatEvidenceLines(cause, createTerminalStyles(false), 120);
  const evidence = [
    inline(shown.message, 1000),
    ...(proof.length === 0 ? [] : [codeBlock(proof.join("\n").replace(/^ {4}/gm, ""))]),
    ...(replay === undefined ? [] : [codeBlock(escapeAndTruncate(replay, 2000), "sh")]),
    `<sub>Finding type: ${findings.map((found) => inline(findingTag(found), 120)).join(", ")}</sub>`,
  ];
  return [
    ...(isInVerdict ? [] : said),
    ...(steps.length === 0 ? [] : [renderList(steps)]),
    ...(consequences.length === 0 ? [] : [renderList(consequences)]),
    renderDetails("Evidence", evidence.join("\n\n")),
  ].join("\n\n");
}

const titleOf = (cause: DisplayedFailureCause) =>
  `${escapeAndTruncate(cause.arm, 60)}: ${cause.title}${formatOccurrenceCount(cause)}`;

const renderList = (sentences: readonly string[]): string =>
  sentences.map((sentence) => `- ${inline(sentence, 1500)}`).join("\n");

/** Escapes and truncates untrusted text for inline Markdown. */
function inline(text: string, limit = 300): string {
  return escapeMarkdown(escapeAndTruncate(text, limit));
}

/** A code block whose fence is longer than any run of backticks in the text. */
function codeBlock(text: string, language = ""): string {
  const longest = Math.max(2, ...(text.match(/`+/g) ?? []).map((run) => run.length));
  const fence = "`".repeat(longest + 1);
  return `${fence}${language}\n${text}\n${fence}`;
}
