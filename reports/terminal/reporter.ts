import type { Result } from "../../harness/results/result-schema.ts";
import { isNewViolation } from "../../harness/verdict/verdict.ts";
import type {
  BuiltInReporter,
  ReportBlock,
  ReportDocument,
  ReportSection,
  TerminalStyles,
  TerminalSummary,
  VerdictWording,
} from "../document.ts";
import { buildReportDocument } from "../documents/registry.ts";
import { escapeAndTruncate, formatRunFolderPath } from "../format.ts";
import { isPureBenchmark } from "../summary/lock.ts";
import { listAssumptionsOfFailure, propertyDisplayName, propertyTableOf } from "../summary/properties.ts";
import { describeSecretVariables } from "../summary/secrets.ts";
import { verdictWordingOf } from "../summary/verdict.ts";
import { renderDefects } from "./defect.ts";
import { renderPropertyResults, unbreakable } from "./properties.ts";
import { createTerminalStyles, renderTable, terminalWidthOf, wrapParagraph } from "./text.ts";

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
    const parts = document.defects?.length
      ? renderFailure(result, document, screen)
      : summary
        ? renderSummary(result, document, summary, screen)
        : renderDocument(result, document, screen);
    return { stdout: `${parts.filter((part) => part !== "").join("\n\n")}\n` };
  },
};

interface Screen {
  paint: TerminalStyles;
  width: number;
  /** The folder that contains report.html, if the run wrote one. */
  folder: string | undefined;
}

/**
 * Prints a run that has defects. Its coverage, its passed checks and what it does not guarantee are only in the report.
 */
function renderFailure(result: Result, document: ReportDocument, { paint, width, folder }: Screen): string[] {
  const { defects = [], setting, figures, overview, sections } = document;
  const { word, headline, reason = headline } = verdictWordingOf(result);
  const verdict = { word, headline: reason, reason: undefined };
  const violated = new Set(
    result.properties?.filter(isNewViolation).map(({ name }) => escapeAndTruncate(propertyDisplayName(name))),
  );
  const marks = [...violated].map((name) => unbreakable(`✗ ${name}`));
  const { assumptions = [], known = [] } =
    propertyTableOf({ ...result, assumptions: listAssumptionsOfFailure(result) }) ?? {};
  const isRerunShown = defects.some(({ replay }) => replay === result.replay);
  const remarks = [
    ...assumptions.map((text) => `Assumed: ${text}`),
    ...known.map(({ label, text }) => `${label}: ${text}`),
    ...[...result.warnings, ...(document.warnings ?? [])].map((text) => `Warning: ${escapeAndTruncate(text, 600)}`),
  ];
  return [
    figures ? `${paint.quiet(wrapParagraph(setting, width))}\n${renderTable(figures, paint, width)}` : "",
    ...sections.filter(({ explainsDefects }) => explainsDefects).map((section) => renderSection(section, paint, width)),
    overview ? renderTable(overview, paint, width) : "",
    renderDefects(defects, paint, width),
    [
      wrapParagraph(marks.join("  "), width),
      renderVerdict(result, verdict, paint, width),
      renderReportBlock({ list: remarks }, paint, width),
      renderEnding(result, verdict, folder, paint, width, isRerunShown),
    ]
      .filter((line) => line !== "")
      .join("\n"),
  ];
}

function renderSummary(
  result: Result,
  { setting, warnings = [] }: ReportDocument,
  { figures, groups = [], notes }: TerminalSummary,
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
    ...groups.map((blocks) => blocks.map((block) => renderReportBlock(block, paint, width))),
    [
      renderVerdict(result, verdict, paint, width),
      renderReportBlock({ list: remarks }, paint, width),
      renderEnding(result, verdict, folder, paint, width),
    ],
  ].map((lines) => lines.filter((line) => line !== "").join("\n"));
}

/**
 * Renders the full report for the terminal. The verdict and its evidence come last, so that they are still on the
 * screen when the run ends.
 */
function renderDocument(result: Result, document: ReportDocument, { paint, width, folder }: Screen): string[] {
  const { setting, sections, evidence, overview, figures, figureNotes = [], warnings = [] } = document;
  const verdict = verdictWordingOf(result);
  const verdictText = [verdict.headline, verdict.reason].join(" ");
  // A benchmark's verdict already says that no faults were injected. The report lists each check that this leaves out.
  const isBenchmark = result.kind === "lock" && isPureBenchmark(result);
  const properties = propertyTableOf(isBenchmark ? { ...result, leftOut: [] } : result, document);
  return [
    paint.quiet(wrapParagraph(setting, width)),
    ...sections.filter(({ notInTerminal }) => !notInTerminal).map((section) => renderSection(section, paint, width)),
    [...result.warnings, ...warnings]
      .map((text) => wrapParagraph(`Warning: ${escapeAndTruncate(text, 600)}`, width, "  ", ""))
      .join("\n"),
    [figures ? renderTable(figures, paint, width) : "", ...figureNotes.map((note) => wrapParagraph(note, width))].join(
      "\n",
    ),
    ...evidence.map((block) => renderReportBlock(block, paint, width)),
    overview ? renderTable(overview, paint, width) : "",
    properties ? renderPropertyResults(properties, paint, width, verdictText) : "",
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

function renderReportBlock(block: ReportBlock, paint: TerminalStyles, width: number): string {
  if (typeof block === "string") return wrapParagraph(escapeAndTruncate(block, 1500), width);
  if ("list" in block)
    return block.list.map((text) => wrapParagraph(escapeAndTruncate(text, 1500), width, "  ", "")).join("\n");
  if ("table" in block) return renderTable(block.table, paint, width);
  if ("defects" in block) return renderDefects(block.defects, paint, width);
  if ("code" in block) return `  ${paint.link(escapeAndTruncate(block.code, 2000))}`;
  return "picture" in block && block.instead ? renderReportBlock(block.instead, paint, width) : "";
}

const MAX_REASON_LINES = 20;

/** Prints the status, the headline and the reason. */
function renderVerdict(
  { status }: Result,
  { word, headline, reason }: VerdictWording,
  paint: TerminalStyles,
  width: number,
) {
  const badge = word === undefined ? paint.status(status) : paint.strong(word.toUpperCase());
  const indent = " ".repeat(terminalWidthOf(badge) + 2);
  // An indented line is a program's output or code to paste, so it is not wrapped.
  const lines = reason?.split("\n", MAX_REASON_LINES).map((line) => escapeAndTruncate(line, 1000)) ?? [];
  return [
    wrapParagraph(paint.strong(headline), width, indent, `${badge}  `),
    ...lines.map((line) => (line.startsWith("  ") ? indent + line : wrapParagraph(line, width, indent))),
  ].join("\n");
}

/**
 * The fix, the command that repeats the run, and the path of the page if there is one.
 * @param isRerunShown whether a defect above already shows that command
 */
function renderEnding(
  { replay }: Result,
  { fix, next }: VerdictWording,
  folder: string | undefined,
  paint: TerminalStyles,
  width: number,
  isRerunShown = false,
) {
  const secrets = describeSecretVariables(replay);
  return [
    ...(fix === undefined
      ? []
      : [wrapParagraph(escapeAndTruncate(fix, 1000), width, "         ", paint.strong("Fix:     "))]),
    ...(next ? [wrapParagraph(escapeAndTruncate(next.text, 1000), width, "         ", paint.strong("Next:    "))] : []),
    ...(next?.command ? [`         ${paint.link(escapeAndTruncate(next.command, 2000))}`] : []),
    ...(isRerunShown || next?.command ? [] : [`Rerun:   ${paint.link(escapeAndTruncate(replay, 2000))}`]),
    ...(secrets === undefined ? [] : [wrapParagraph(secrets, width, "         ", "Note:    ")]),
    ...(folder === undefined
      ? []
      : [`Report:  ${paint.link(escapeAndTruncate(`${folder.replace(/\/$/, "")}/report.html`, 1000))}`]),
  ].join("\n");
}
