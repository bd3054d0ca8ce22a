import type { Result } from "../../harness/results/result-schema.ts";
import type { Block, ReportDocument, Section } from "../document.ts";
import { documentOf } from "../documents/registry.ts";
import { shownFolder, visible } from "../format.ts";
import type { BuiltInReporter } from "../registry.ts";
import { type SpokenVerdict, spokenVerdict } from "../summary/verdict.ts";
import { columns, createPaint, type Paint, paragraph, renderCauses, renderTable } from "./text.ts";

export const terminal: BuiltInReporter = {
  name: "terminal",
  summary: "The verdict, the table, findings with their evidence, and how to run it again",
  writes: "stdout",
  onResult: (result, context) => {
    const paint = createPaint(context.colour);
    const width = Math.max(40, Math.min(context.width, 120));
    const folder = context.hasPage === false ? undefined : shownFolder(context);
    return { stdout: renderDocument(result, documentOf(result), { paint, width, folder }) };
  },
};

/** The verdict and its evidence come last, so that they are still on the screen when the run is over. */
function renderDocument(
  result: Result,
  { setting, sections, evidence }: ReportDocument,
  { paint, width, folder }: { paint: Paint; width: number; folder: string | undefined },
): string {
  const verdict = spokenVerdict(result);
  const parts = [
    paint.quiet(paragraph(setting, width)),
    ...sections.map((section) => renderSection(section, paint, width)),
    result.warnings.map((text) => paragraph(`Warning: ${visible(text, 600)}`, width, "  ", "")).join("\n"),
    ...evidence.map((block) => renderBlock(block, paint, width, [verdict.headline, verdict.reason].join(" "))),
    renderVerdict(result, verdict, paint, width),
    renderEnding(result, verdict, folder, paint, width),
  ];
  return `${parts.filter((part) => part !== "").join("\n\n")}\n`;
}

function renderSection({ title, lead, blocks }: Section, paint: Paint, width: number): string {
  const shown = blocks.map((block) => renderBlock(block, paint, width)).filter((block) => block !== "");
  if (shown.length === 0) return "";
  const heading = [paint.strong(visible(title)), ...(lead === undefined ? [] : [paragraph(visible(lead, 600), width)])];
  return `${heading.join("\n")}\n${shown.join("\n\n")}`;
}

/** @param verdictText the text of the verdict, if the block is shown beside it */
function renderBlock(block: Block, paint: Paint, width: number, verdictText?: string): string {
  if (typeof block === "string") return paragraph(visible(block, 1500), width);
  if ("list" in block) return block.list.map((text) => paragraph(visible(text, 1500), width, "  ", "")).join("\n");
  if ("table" in block) return renderTable(block.table, paint, width);
  // Only the worst cause is shown with its events. The page has the events of all causes.
  if ("causes" in block)
    return renderCauses(block.causes, paint, width, { verdictText, brief: verdictText === undefined });
  if ("code" in block) return `  ${paint.link(visible(block.code, 2000))}`;
  return "picture" in block && block.instead ? renderBlock(block.instead, paint, width, verdictText) : "";
}

/** Prints the status, the headline and the reason. */
function renderVerdict({ status }: Result, { word, headline, reason }: SpokenVerdict, paint: Paint, width: number) {
  const badge = word === undefined ? paint.status(status) : paint.strong(word.toUpperCase());
  const indent = " ".repeat(columns(badge) + 2);
  return [
    paragraph(paint.strong(headline), width, indent, `${badge}  `),
    ...(reason === undefined ? [] : [paragraph(visible(reason, 1000), width, indent)]),
  ].join("\n");
}

/** The fix, the command that repeats the run, and the path of the page if there is one. */
function renderEnding(
  { replay }: Result,
  { fix }: SpokenVerdict,
  folder: string | undefined,
  paint: Paint,
  width: number,
) {
  return [
    ...(fix === undefined ? [] : [paragraph(visible(fix, 1000), width, "         ", paint.strong("Fix:     "))]),
    `Again:   ${paint.link(visible(replay, 2000))}`,
    ...(folder === undefined
      ? []
      : [`Report:  ${paint.link(visible(`${folder.replace(/\/$/, "")}/report.html`, 1000))}`]),
  ].join("\n");
}
