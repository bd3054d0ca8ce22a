import type { Evidence } from "../../harness/contracts/check.ts";
import { findingClassOf } from "../../harness/lock/checks/registry.ts";
import { findingTag, formatOccurrenceCount } from "../../harness/results/causes.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import {
  type BuiltInReporter,
  type DisplayedFailureCause,
  includesIgnoringCase,
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type TerminalStyles,
  type TerminalSummary,
  type VerdictWording,
} from "../document.ts";
import { buildReportDocument } from "../documents/registry.ts";
import { describeEvidence, listConsequences, listStderr } from "../evidence/describe.ts";
import { escapeAndTruncate, formatMs, formatNumber, formatRunFolderPath } from "../format.ts";
import { propertyTableOf } from "../summary/properties.ts";
import { verdictWordingOf } from "../summary/verdict.ts";
import { renderPropertyResults } from "./properties.ts";
import { createTerminalStyles, padEnd, padStart, renderTable, terminalWidthOf, wrapParagraph } from "./text.ts";

export const terminalReporter: BuiltInReporter = {
  name: "terminal",
  summary: "The verdict, the results table, findings with their evidence, and the command to repeat the run",
  writes: "stdout",
  onResult: (result, context) => {
    const paint = createTerminalStyles(context.colour);
    const width = Math.max(40, Math.min(context.width, 120));
    const folder = context.hasPage === false ? undefined : formatRunFolderPath(context);
    const screen = { paint, width, folder };
    const document = buildReportDocument(result);
    const { terminalSummary } = document;
    const isBrief = terminalSummary?.isForEveryVerdict ? result.status !== "interrupted" : result.status === "passed";
    const summary = isBrief ? terminalSummary : undefined;
    const parts = summary ? renderSummary(result, document, summary, screen) : renderDocument(result, document, screen);
    return { stdout: `${parts.filter((part) => part !== "").join("\n\n")}\n` };
  },
};

interface Screen {
  paint: TerminalStyles;
  width: number;
  /** The folder that contains report.html, if the run wrote one. */
  folder: string | undefined;
}

function renderSummary(
  result: Result,
  { setting, warnings = [] }: ReportDocument,
  { figures, finding, notes }: TerminalSummary,
  { paint, width, folder }: Screen,
): string[] {
  const verdict = verdictWordingOf(result);
  const { assumptions = [], known = [] } = propertyTableOf(result) ?? {};
  const remarks = [
    ...notes,
    ...assumptions.map((text) => `Assumed: ${text}`),
    ...known.map(({ label, text }) => `${label}: ${text}`),
    ...[...result.warnings, ...warnings].map((text) => `Warning: ${escapeAndTruncate(text, 600)}`),
  ];
  return [
    [paint.quiet(wrapParagraph(setting, width)), ...figures.map((block) => renderReportBlock(block, paint, width))],
    finding ? formatEvidenceLines(finding, paint, width, true) : [],
    [
      renderVerdict(result, verdict, paint, width),
      renderReportBlock({ list: remarks }, paint, width),
      renderEnding(result, verdict, folder, paint, width),
    ],
  ].map((lines) => lines.filter((line) => line !== "").join("\n"));
}

/**
 * Renders the full report for the terminal. The verdict and its evidence come last, so that they are still on the screen when the
 * run ends.
 */
function renderDocument(result: Result, document: ReportDocument, { paint, width, folder }: Screen): string[] {
  const { setting, sections, evidence, overview, figures, figureNotes = [], warnings = [] } = document;
  const verdict = verdictWordingOf(result);
  const verdictText = [verdict.headline, verdict.reason].join(" ");
  const properties = propertyTableOf(result, document);
  const { furtherCauses, causes = [] } = document;
  const listed = furtherCauses ? causes.flatMap(({ findings }) => findings.map(({ message }) => message)) : [];
  return [
    paint.quiet(wrapParagraph(setting, width)),
    ...sections.filter(({ notInTerminal }) => !notInTerminal).map((section) => renderSection(section, paint, width)),
    [...result.warnings, ...warnings]
      .map((text) => wrapParagraph(`Warning: ${escapeAndTruncate(text, 600)}`, width, "  ", ""))
      .join("\n"),
    [figures ? renderTable(figures, paint, width) : "", ...figureNotes.map((note) => wrapParagraph(note, width))].join(
      "\n",
    ),
    ...evidence.map((block) => renderReportBlock(block, paint, width, verdictText)),
    (furtherCauses ?? []).map((cause) => renderFurtherCause(cause, paint, width)).join("\n"),
    overview ? renderTable(overview, paint, width) : "",
    properties ? renderPropertyResults(properties, paint, width, [verdictText, ...listed].join(" ")) : "",
    renderVerdict(result, verdict, paint, width),
    renderEnding(result, verdict, folder, paint, width),
  ];
}

function renderSection({ title, lead, blocks }: ReportSection, paint: TerminalStyles, width: number): string {
  const shown = blocks.map((block) => renderReportBlock(block, paint, width)).filter((block) => block !== "");
  if (shown.length === 0) return "";
  const heading = [
    paint.strong(escapeAndTruncate(title)),
    ...(lead === undefined ? [] : [wrapParagraph(escapeAndTruncate(lead, 600), width)]),
  ];
  return `${heading.join("\n")}\n${shown.join("\n\n")}`;
}

/**
 * Renders one block of a report for the terminal.
 * @param verdictText the text of the verdict, if the block is shown beside it
 */
export function renderReportBlock(
  block: ReportBlock,
  paint: TerminalStyles,
  width: number,
  verdictText?: string,
): string {
  if (typeof block === "string") return wrapParagraph(escapeAndTruncate(block, 1500), width);
  if ("list" in block)
    return block.list.map((text) => wrapParagraph(escapeAndTruncate(text, 1500), width, "  ", "")).join("\n");
  if ("table" in block) return renderTable(block.table, paint, width);
  // The terminal prints history events only for the failure beside the verdict. The HTML report has them for every failure.
  if ("causes" in block)
    return renderFailureCauses(block.causes, paint, width, { verdictText, brief: verdictText === undefined });
  if ("code" in block) return `  ${paint.link(escapeAndTruncate(block.code, 2000))}`;
  return "picture" in block && block.instead ? renderReportBlock(block.instead, paint, width, verdictText) : "";
}

/** Prints the status, the headline and the reason. */
function renderVerdict(
  { status }: Result,
  { word, headline, reason }: VerdictWording,
  paint: TerminalStyles,
  width: number,
) {
  const badge = word === undefined ? paint.status(status) : paint.strong(word.toUpperCase());
  const indent = " ".repeat(terminalWidthOf(badge) + 2);
  return [
    wrapParagraph(paint.strong(headline), width, indent, `${badge}  `),
    ...(reason === undefined ? [] : [wrapParagraph(escapeAndTruncate(reason, 1000), width, indent)]),
  ].join("\n");
}

/** The fix, the command that repeats the run, and the path of the page if there is one. */
function renderEnding(
  { replay }: Result,
  { fix }: VerdictWording,
  folder: string | undefined,
  paint: TerminalStyles,
  width: number,
) {
  return [
    ...(fix === undefined
      ? []
      : [wrapParagraph(escapeAndTruncate(fix, 1000), width, "         ", paint.strong("Fix:     "))]),
    `Rerun:   ${paint.link(escapeAndTruncate(replay, 2000))}`,
    ...(folder === undefined
      ? []
      : [`Report:  ${paint.link(escapeAndTruncate(`${folder.replace(/\/$/, "")}/report.html`, 1000))}`]),
  ].join("\n");
}

const maxEvents = 40;
const maxCauses = 10;

interface CauseDisplayOptions {
  /** The verdict's text, which a cause's description does not repeat. */
  verdictText?: string | undefined;
  /** True to omit the history events that prove the cause. */
  brief?: boolean;
}

/** What went wrong, a block for each cause with the excerpt of the history that proves it. */
export function renderFailureCauses(
  causes: readonly DisplayedFailureCause[],
  paint: TerminalStyles,
  width: number,
  shown: CauseDisplayOptions = {},
): string {
  const left = causes.length - maxCauses;
  return [
    ...causes.slice(0, maxCauses).map((cause) => renderCause(cause, paint, width, shown)),
    ...(left > 0 ? [paint.quiet(`${formatNumber(left)} more findings are in the report.`)] : []),
  ].join("\n\n");
}

function renderFurtherCause({ arm, title, fix }: DisplayedFailureCause, paint: TerminalStyles, width: number): string {
  const text = `${escapeAndTruncate(arm, 60)}: ${title}.${fix === undefined ? "" : ` Fix: ${fix}`}`;
  return wrapParagraph(escapeAndTruncate(text, 1500), width, "  ", `${paint.tone("bad", "✗")} `);
}

function renderCause(
  cause: DisplayedFailureCause,
  paint: TerminalStyles,
  width: number,
  { verdictText, brief = false }: CauseDisplayOptions,
): string {
  const { arm, why, fix, inherent, findings, steps, consequences, example, replay, test } = cause;
  const [{ message }] = findings;
  const sign = inherent ? paint.quiet("•") : paint.tone("bad", "✗");
  const limit = inherent ? " No lock with a TTL can prevent this, so it does not fail the run." : "";
  const title = wrapParagraph(
    paint.strong(`${escapeAndTruncate(arm, 60)}: ${escapeAndTruncate(cause.title)}${formatOccurrenceCount(cause)}`),
    width,
    "  ",
    `${sign} `,
  );
  const again =
    replay === undefined ? [] : [`  Reproduce this finding: ${paint.link(escapeAndTruncate(replay, 1000))}`];
  // In brief mode, omit a counterexample's steps and fix. The HTML report includes them.
  if (brief && example !== undefined)
    return [title, wrapParagraph(escapeAndTruncate(why, 1500), width, "  "), ...again].join("\n");
  const said = [
    ...(steps ?? []),
    ...(verdictText === undefined ? [`${why}${limit}`] : []),
    ...(includesIgnoringCase(verdictText ?? why, message) ? [] : [message]),
    ...(verdictText !== undefined || fix === undefined ? [] : [`Fix: ${fix}`]),
    ...(test === undefined ? [] : [`A regression test with these steps is next to the report: ${test}.`]),
  ];
  return [
    title,
    ...said.map((sentence) => wrapParagraph(escapeAndTruncate(sentence, 1500), width, "  ")),
    // To keep the terminal output short, a defect with reproduction steps also prints its history events only if it is the first
    // defect.
    ...(brief ? [] : formatEvidenceLines(cause, paint, width, verdictText !== undefined)),
    ...listConsequences(cause, consequences).map((line) =>
      wrapParagraph(escapeAndTruncate(line, 300), width, "    ", "  "),
    ),
    paint.quiet(
      wrapParagraph(
        `Finding type: ${findings.map((found) => escapeAndTruncate(findingTag(found))).join(", ")}`,
        width,
        "  ",
      ),
    ),
    ...again,
  ].join("\n");
}

/** Matches notes that only restate their event. They label the HTML timeline, but are redundant in a list. */
const RESTATES_EVENT =
  /^worker \d+( (asks for|is granted) \S+| ends its hold \(release\)| holds the lock from here|'s key is expired)$|^(a fault begins|and it is granted)$/;

/**
 * Formats a failure's evidence for the terminal: a counterexample's steps, or the first finding's events. Lines are indented by four
 * spaces.
 */
export function formatEvidenceLines(
  { findings, steps, example }: DisplayedFailureCause,
  paint: TerminalStyles,
  width: number,
  isFirst = false,
): readonly string[] {
  if (example) return example.lines(paint, width);
  if (steps && !isFirst) return [];
  const evidence = findings[0].evidence as readonly Evidence[];
  const { common, events: described } = describeEvidence(evidence.slice(0, maxEvents));
  const times = described.map(({ sinceFirstMs }, index) => (index === 0 ? "0 ms" : `+${formatMs(sinceFirstMs)}`));
  const timeWidth = Math.max(...times.map(terminalWidthOf), 0);
  const actorWidth = Math.max(...described.map(({ actor }) => terminalWidthOf(actor)), 0);
  const indent = " ".repeat(4 + timeWidth + 2 + actorWidth + 2);
  const lines = described.flatMap(({ actor, what, facts, note }, index) => {
    const lead = `    ${padStart(times[index] ?? "", timeWidth)}  ${padEnd(actor, actorWidth)}  `;
    const line = wrapParagraph([what, ...facts].join(", "), width, indent, paint.quiet(lead));
    return note === undefined || RESTATES_EVENT.test(note)
      ? [line]
      : [line, paint.strong(wrapParagraph(`← ${note}`, width, indent))];
  });
  // Omit the round number of a lock finding. It is useful only for searching the history, and the HTML report shows it.
  const heading = findingClassOf(findings[0]) ? common.filter((part) => !part.startsWith("round ")) : common;
  if (heading.length > 0) lines.unshift(paint.quiet(`    ${heading.join(", ")}`));
  const more = evidence.length - maxEvents;
  if (more > 0) lines.push(paint.quiet(`    ... ${formatNumber(more)} more events in the result file`));
  return [...lines, ...listStderr({ findings }).map((line) => `    ${line}`)];
}
