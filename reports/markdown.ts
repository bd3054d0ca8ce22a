import { findingTag } from "../harness/results/causes.ts";
import type { Result } from "../harness/results/result-schema.ts";
import { type Defect, formatDefectTitle } from "./defects/defect.ts";
import {
  type BuiltInReporter,
  cellText,
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type ReportTable,
  type TableCell,
} from "./document.ts";
import { buildReportDocument } from "./documents/registry.ts";
import { escapeAndTruncate, escapeMarkdown, formatNumber } from "./format.ts";
import {
  PROPERTY_STATE_SYMBOLS,
  type PropertyTable,
  propertyStateLabel,
  propertyTableOf,
} from "./summary/properties.ts";
import { describeSecretVariables } from "./summary/secrets.ts";
import { verdictWordingOf } from "./summary/verdict.ts";
import { renderCodeAndSteps } from "./terminal/defect.ts";
import { createTerminalStyles } from "./terminal/text.ts";

export const markdownReporter: BuiltInReporter = {
  name: "markdown",
  summary: "A summary for pull requests, appended to GITHUB_STEP_SUMMARY if that variable is set",
  writes: "report.md",
  onResult: (result, { environment: { GITHUB_STEP_SUMMARY: summary } }) => {
    const { head, rest } = renderDocument(result, buildReportDocument(result));
    // A workflow's summary has several runs, so each gets one screen.
    const brief = `${head}\n\n${renderDetails("Details", rest)}\n\n`;
    return { files: { "report.md": `${head}\n\n${rest}\n` }, ...(summary ? { append: { [summary]: brief } } : {}) };
  },
};

/** A marker with which a workflow finds its own comment on a pull request. */
const commentMark = "<!-- holdfast compare -->\n";

/** `head` has the verdict, the new defects and the headline table. */
function renderDocument(result: Result, document: ReportDocument): { head: string; rest: string } {
  const { defects = [], setting, overview, evidence, sections, figures, figureNotes = [], warnings = [] } = document;
  const properties = propertyTableOf(result, document);
  const { word, headline, reason, fix, next } = verdictWordingOf(result);
  const sign = word === undefined ? statusSign[result.status] : "▫️";
  const head = [
    `## ${sign} ${word ?? result.status}: ${inline(headline, 800)}`,
    reason === undefined ? "" : inline(reason, 1000),
    fix === undefined ? "" : `**What helps:** ${inline(fix, 1000)}`,
    next ? `**Next:** ${inline(next.text, 1000)}` : "",
    next?.command ? codeBlock(escapeAndTruncate(next.command, 2000), "sh") : "",
    ...defects.slice(0, 1).map(renderDefectBody),
    renderDefects(defects.slice(1)),
    `<sub>${inline(setting, 400)}</sub>`,
    figures ? renderTable(figures) : "",
    overview ? renderTable(overview) : "",
    ...evidence.map(renderBlock),
  ];
  const rest = [
    figureNotes.map(escapeMarkdown).join(" "),
    ...(properties ? renderProperties(properties) : []),
    ...sections.map(renderSection),
    renderList([...result.warnings, ...warnings].map((warning) => `Warning: ${escapeAndTruncate(warning, 600)}`)),
    `Run it again:\n\n${codeBlock(escapeAndTruncate(result.replay, 2000), "sh")}`,
    escapeMarkdown(describeSecretVariables(result.replay) ?? ""),
  ];
  const join = (parts: readonly string[]) => parts.filter((part) => part !== "").join("\n\n");
  return { head: (result.kind === "compare" ? commentMark : "") + join(head), rest: join(rest) };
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
    cells.length > 0
      ? renderTable({ head: ["Property", "State", "Evidence"], align: ["left", "left", "text"], rows: cells })
      : "",
    ...rows
      .filter(({ evidence }) => evidence.length > 0)
      .slice(0, maxDefects)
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

function renderBlock(block: ReportBlock): string {
  if (typeof block === "string") return inline(block, 1500);
  if ("list" in block) return renderList(block.list);
  if ("table" in block) return renderTable(block.table);
  if ("defects" in block) return renderDefects(block.defects);
  if ("code" in block) return codeBlock(escapeAndTruncate(block.code, 2000), "sh");
  if ("picture" in block) return block.instead ? renderBlock(block.instead) : "";
  // In a collapsed section, list only the findings' titles, because a GitHub comment has a size limit.
  const content = block.blocks.map((one) =>
    typeof one === "object" && "defects" in one ? renderList(one.defects.map(formatDefectTitle)) : renderBlock(one),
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
    line(head.map((_, index) => (align[index] === "right" ? "--:" : ":--"))),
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

const maxDefects = 10;

function renderDefects(defects: readonly Defect[]): string {
  const left = defects.length - maxDefects;
  return [
    ...defects
      .slice(0, maxDefects)
      .map((one) => `**${inline(formatDefectTitle(one), 600)}**\n\n${renderDefectBody(one)}`),
    ...(left > 0 ? [`${formatNumber(left)} more findings are in \`result.json\`.`] : []),
  ].join("\n\n");
}

function renderDefectBody(defect: Defect): string {
  const { place, notes, output = [], trigger, contrast, fix, replay, details = [], types = [] } = defect;
  const steps = renderCodeAndSteps(defect, createTerminalStyles(false), 120).replace(/^ {3}/gm, "");
  const small = [...details, ...(types.length > 0 ? [`Finding type: ${types.map(findingTag).join(", ")}`] : [])];
  const parts = [
    place && `At ${inline(place)}:`,
    steps && codeBlock(steps),
    // A note that starts like a list item is a line of a diff.
    ...notes.map((note) => inline(note, 1500).replace(/^[-+=]/, "\\$&")),
    output.length > 0 && codeBlock(output.map((line) => escapeAndTruncate(line, 400)).join("\n")),
    trigger && `**Trigger:** ${inline(trigger, 1500)}`,
    contrast && `**Passes:** ${inline(contrast, 1500)}`,
    fix && `**Fix:** ${inline(fix, 1000)}`,
    replay && codeBlock(escapeAndTruncate(replay, 2000), "sh"),
    small.length > 0 && `<sub>${inline(small.join(" "), 1500)}</sub>`,
  ];
  return parts.filter(Boolean).join("\n\n");
}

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
