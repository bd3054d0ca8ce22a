import { createHash } from "node:crypto";
import type { Status } from "../../harness/results/common-schema.ts";
import { embedResultInHtml } from "../../harness/results/in-page.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import {
  type BuiltInReporter,
  cellText,
  isHeadingRow,
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type ReportTable,
  type TableCell,
} from "../document.ts";
import { buildReportDocument } from "../documents/registry.ts";
import { formatDuration, formatInstant, joinWithAnd, plural, withNoBreakSpaces } from "../format.ts";
import { propertyTableOf } from "../summary/properties.ts";
import { verdictWordingOf } from "../summary/verdict.ts";
import { svgDefinitionsForPage } from "./charts/figure.ts";
import { timelineLegend } from "./charts/timeline.ts";
import {
  copyableCommand,
  propertyRows,
  renderCollapsibleSection,
  renderInlineCode,
  renderRunMetadata,
  renderSentenceList,
  renderVerdictCaveats,
  renderWarningList,
  scrollableRegion,
  verdictBanner,
} from "./components.ts";
import { renderDefectBody, renderDefectCards } from "./defect.ts";
import { type HtmlFragment, html, type Markup, renderHtmlFragment, sanitizeName, trustedHtml } from "./markup.ts";
import { browserScriptForPage } from "./script.ts";
import { baseCss, componentsCss, themeVariablesCss } from "./style.ts";

/** The page of one result: its verdict with the evidence and the warnings, then the sections. */
function renderDocument(result: Result, document: ReportDocument): string {
  const { kind, about, setting, overview, evidence, sections } = document;
  const { status, replay, startedAt } = result;
  const verdict = verdictWordingOf(result);
  const shown = html`${evidence.map((block, index) => (typeof block === "object" && "table" in block ? renderTable("The evidence", block.table, true) : renderBlock(block, `evidence-${index}`, "The evidence")))}`;
  // The first defect's title is the page's headline.
  const [first, ...further] = document.defects ?? [];
  const defects = html`${first && renderDefectBody(first)}${further.length > 0 && html`<h2>Further defects</h2>`}${renderDefectCards(further, "defect")}`;
  // Show the timeline's legend once, in the verdict banner.
  const legend = timelineLegend(html`${defects}${shown}`);
  const banner = verdictBanner({
    ...verdict,
    status,
    about,
    replay,
    defects: first && html`<div class="verdict-do" id="defect-1">${defects}${legend}</div>`,
    tables: firstTables(result, document),
    picture: html`${overview && renderTable("Overview", overview, true)}${shown}${!first && legend}`,
    setting: `${setting} ${formatInstant(startedAt)}.`,
  });
  return renderPage({
    title: `${verdict.word ?? status}: ${verdict.headline.slice(0, 120)}`,
    kind,
    id: sanitizeName(result.id),
    startedAt: sanitizeName(startedAt),
    version: sanitizeName(result.tool.version),
    results: result.kind === "compare" ? [] : [result],
    verdict: html`${banner}${renderWarningList([...result.warnings, ...(document.warnings ?? [])])}`,
    sections: [
      ...sections.map((section) => renderSection(section, legend.text === "")),
      {
        id: "plan",
        title: "Machine",
        content: html`${heading("plan", "Machine and command")}${linkRunFiles(result, document)}${renderRunMetadata(result)}`,
      },
    ],
  });
}

/** Links to the files beside the report: the result, and each defect's replay file and regression test. */
function linkRunFiles({ id }: Result, { defects = [] }: ReportDocument): Markup {
  const ofDefects = defects.flatMap(({ replay, test }) => [replay?.split(`${id}/`)[1]?.match(/^[\w./~-]+/)?.[0], test]);
  const files = [...new Set(["result.json", ...ofDefects])].filter((file) => file !== undefined);
  return html`<p class="files small quiet">Files in this run's folder: ${files.map((file, index) => html`${index > 0 && ", "}<a href="./${file}">${file}</a>`)}</p>`;
}

/**
 * Renders the top of the HTML report: the headline charts or metrics, the checked properties, and what is not
 * guaranteed.
 */
function firstTables(result: Result, document: ReportDocument): Markup {
  const properties = propertyTableOf(result, document);
  const { charts, figures, figureNotes = [] } = document;
  if (charts) {
    const notes =
      figureNotes.length > 0 &&
      html`<p class="takeaway">${renderInlineCode(withNoBreakSpaces(figureNotes.join(" ")))}</p>`;
    return html`${notes}${charts()}${properties && html`<div class="checks">${propertyRows(properties)}</div>${renderVerdictCaveats(properties)}`}`;
  }
  if (!properties && !figures) return html``;
  return html`<div class="first-tables">${figures && html`<div class="figures">${renderTable("Figures", figures)}${figureNotes.map((note) => html`<p class="small">${renderInlineCode(note)}</p>`)}</div>`}${properties && propertyRows(properties)}</div>${properties && renderVerdictCaveats(properties)}`;
}

function renderSection({ id, title, lead, blocks }: ReportSection, withLegend: boolean): PageSection {
  const content = html`${blocks.map((block, index) => renderBlock(block, `${id}-${index}`, title))}`;
  if (content.text === "") return { id, title, content };
  return {
    id,
    title,
    content: html`${heading(id, title, lead && renderInlineCode(lead))}${withLegend && timelineLegend(content)}${content}`,
  };
}

/**
 * Renders one block of a report as HTML.
 * @param id the prefix of the anchors in the block
 * @param title the label for screen readers
 */
function renderBlock(block: ReportBlock, id: string, title: string): Markup {
  if (typeof block === "string") return html`<p>${renderInlineCode(withNoBreakSpaces(block))}</p>`;
  if ("list" in block) return renderSentenceList(block.list);
  if ("table" in block) return renderTable(title, block.table);
  if ("code" in block) return copyableCommand(block.code);
  if ("picture" in block) return block.picture();
  if ("defects" in block) return renderDefectCards(block.defects, id);
  const { details, blocks } = block;
  return renderCollapsibleSection(
    details,
    html`${blocks.map((one, index) => renderBlock(one, `${id}-${index}`, details))}`,
  );
}

/** @param isStacked true if a phone shows each row as a list, in which each cell needs its column's heading */
function renderTable(title: string, { head, align, rows }: ReportTable, isStacked = false): Markup {
  const headOf = (index: number) =>
    isStacked && cellText(head[index] ?? "") !== "" && html` data-head="${cellText(head[index]!)}"`;
  const classOf = (index: number) =>
    align[index] === "right" ? html` class="num"` : align[index] === "text" && html` class="text"`;
  const heads = head.map((cell, index) => {
    const small = typeof cell === "object" && cell.small !== undefined && html`<small>${cell.small}</small>`;
    return html`<th scope="col"${align[index] === "right" && html` class="num"`}>${small}${cellText(cell)}</th>`;
  });
  const body = rows.map((row) => {
    const [first = "", ...cells] = row;
    if (isHeadingRow(row, head))
      return html`<tr><td class="conditions" colspan="${head.length}">${renderCell(first)}</td></tr>`;
    const small = typeof first === "object" && first.small !== undefined && html`<small>${first.small}</small>`;
    return html`<tr><th scope="row">${renderCell(first)}${small}</th>${cells.map((cell, index) => html`<td${classOf(index + 1)}${headOf(index + 1)}>${renderCell(cell)}</td>`)}</tr>`;
  });
  // A phone may hide the row of headings, whose first cell names the table.
  const caption = cellText(head[0]) !== "" && html`<caption>${cellText(head[0])}</caption>`;
  return scrollableRegion(
    title,
    html`<table class="sticky">${caption}<thead><tr>${heads}</tr></thead><tbody>${body}</tbody></table>`,
  );
}

function renderCell(cell: TableCell): Markup {
  if (typeof cell === "string") return html`${withNoBreakSpaces(cell)}`;
  const { text, tone = "plain", href, isProse } = cell;
  if (isProse) return html`${renderInlineCode(withNoBreakSpaces(text))}`;
  const shown = href === undefined ? html`${withNoBreakSpaces(text)}` : html`<a href="#${href}">${text}</a>`;
  return tone === "plain" ? shown : html`<span class="${tone}">${shown}</span>`;
}

interface PageSection {
  id: string;
  /** The section's label in the navigation bar. */
  title: string;
  content: HtmlFragment;
}

interface Page {
  /** The title that the browser's tab shows. */
  title: string;
  /** The report type in the page header, such as "lock report". */
  kind: string;
  verdict: HtmlFragment;
  sections: readonly PageSection[];
  id: string;
  startedAt: string;
  version: string;
  /** The results that the page carries for `harness compare`. */
  results: readonly Result[];
}

const policyOf = (style: string, script: string) =>
  [
    "default-src 'none'",
    `style-src '${hash(style)}'`,
    `script-src '${hash(script)}'`,
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
  ].join("; ");

/**
 * Drops the CSS rules whose classes appear in neither the page nor its script. Each rule must be on its own line and
 * start with its classes. Lines that also close a group of rules are kept.
 */
function styleFor(page: string): string {
  const isWhole = (rule: string) => rule.startsWith(".") && rule.split("{").length === rule.split("}").length;
  const isUsed = (selector: string) =>
    [...selector.matchAll(/\.([a-z][\w-]*)/g)].every(([, name = ""]) => page.includes(name));
  const rules = componentsCss
    .split("\n")
    .filter((rule) => !isWhole(rule) || rule.split("{")[0]?.split(",").some(isUsed));
  return [themeVariablesCss, baseCss, rules.join("\n")].join("").replace(/\n+/g, "\n");
}

const mark = html`<svg viewBox="0 0 20 20" aria-hidden="true"><path d="M3 17V7a4 4 0 0 1 8 0v6a3 3 0 0 0 6 0V3" fill="none" stroke="currentColor" stroke-width="2.6" stroke-linecap="round"/></svg>`;

/** One self-contained document. Its content security policy forbids loading anything. */
function renderPage(page: Page): string {
  const sections = page.sections.filter(({ content }) => renderHtmlFragment(content) !== "");
  const body = html`<a class="skip" href="#verdict">To the verdict</a>
<header class="top"><div class="wrap"><div class="mark">${mark}Holdfast <span>${page.kind}</span></div>
<nav aria-label="Sections">${sections.map(({ id, title }) => html`<a href="#${id}">${title}</a>`)}</nav>
<button type="button" id="theme" class="js-only" aria-label="Switch between dark and light">◐</button></div></header>
<main class="wrap" data-run="${page.id}"><div id="verdict">${page.verdict}</div>
${sections.map(({ id, content }) => html`<section id="${id}" aria-labelledby="${id}-title">${content}</section>\n`)}</main>
<footer><div class="wrap">Run ${page.id}, ${formatInstant(page.startedAt)}. Holdfast ${page.version}. This file is complete in itself: it loads nothing and sends nothing.</div></footer>`;
  const shown = renderHtmlFragment(html`${svgDefinitionsForPage(renderHtmlFragment(body))}\n${body}`);
  const script = browserScriptForPage(shown);
  const style = styleFor(`${shown}${script}`);
  return renderHtmlFragment(html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policyOf(style, script)}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="referrer" content="no-referrer">
<meta name="color-scheme" content="light dark">
${trustedHtml(GENERATOR_TAG)}
<link rel="icon" href="data:,">
<title>${page.title}</title>
<style>${trustedHtml(style)}</style>
</head>
<body>
${trustedHtml(shown)}
<script>${trustedHtml(script)}</script>
${trustedHtml(page.results.map(embedResultInHtml).join("\n"))}
</body>
</html>
`);
}

/** Renders a section's heading, which also serves as the section's accessible name. */
function heading(id: string, title: string, lead?: HtmlFragment): Markup {
  return html`<h2 id="${id}-title">${title}</h2>${lead === undefined ? "" : html`<p class="lead">${lead}</p>`}`;
}

function hash(text: string): string {
  return `sha256-${createHash("sha256").update(text).digest("base64")}`;
}

export const htmlReporter: BuiltInReporter = {
  name: "html",
  summary: "One self-contained page with charts, evidence and numbers; works offline, in print and without JavaScript",
  writes: "report.html",
  onResult: (result) => ({ files: { "report.html": pageOf(result) } }),
};

const pageOf = (result: Result): string => renderDocument(result, buildReportDocument(result));

/** Marks a page as Holdfast's own. */
export const GENERATOR_TAG = '<meta name="generator" content="holdfast">';

/** Several reports in one file: a common verdict, and below it each report, folded. */
export function renderBundleHtml(results: readonly Result[]): string {
  const [first] = results;
  const status = gravest(results.map((result) => result.status));
  const worst = results.find((result) => result.status === status && status !== "passed");
  // At most one report is open at first. Several open reports would push the others off the screen.
  const only = results.filter((result) => result.status === "failed").length === 1;
  return renderPage({
    title: `${status}: ${plural(results.length, "report")}`,
    kind: "reports",
    id: sanitizeName(first?.id ?? ""),
    startedAt: sanitizeName(first?.startedAt ?? ""),
    version: sanitizeName(first?.tool.version ?? ""),
    results,
    verdict: verdictBanner({
      status,
      word: undefined,
      headline: headlineOf(results),
      reason: worst === undefined ? whyBundlePasses(results) : `${worst.kind}: ${verdictWordingOf(worst).headline}`,
      setting: `${plural(results.length, "report")}, ${formatDuration(results.reduce((sum, { durationMs }) => sum + durationMs, 0))} of runs in all.`,
    }),
    sections: [
      {
        id: "reports",
        title: "Reports",
        content: html`${heading("reports", "Reports")}${results.map((result, index) => row(result, index, only))}`,
      },
    ],
  });
}

/**
 * The headline for a bundle of passing reports. It mentions any inconclusive comparison, which `--allow-inconclusive`
 * lets pass.
 */
function whyBundlePasses(results: readonly Result[]): string {
  const open = results.find((result) => result.kind === "compare" && result.verdict === "inconclusive");
  if (open === undefined) return "Nothing was found.";
  return `No check fails, but a comparison is inconclusive. ${verdictWordingOf(open).headline}`;
}

const gravity: readonly Status[] = ["failed", "interrupted", "unknown", "passed"];

function gravest(list: readonly Status[]): Status {
  return gravity.find((status) => list.includes(status)) ?? "passed";
}

function headlineOf(results: readonly Result[]): string {
  const of = (status: Status) => results.filter((result) => result.status === status).length;
  const said = gravity.filter((status) => of(status) > 0).map((status) => `${of(status)} ${status}`);
  return of("passed") === results.length
    ? `All ${results.length} passed.`
    : `${plural(results.length, "report")}: ${joinWithAnd(said)}.`;
}

/** A short label for one report in a bundle: the kind of run and its options. */
function subjectOf(result: Result): string {
  if (result.kind !== "compare")
    return `${result.kind}: ${sanitizeName(result.replay.replace(/^(npx )?harness \w+ ?/, "") || "defaults", 120)}`;
  return `compare, ${result.of}: ${sanitizeName(result.base.label, 60)} against ${sanitizeName(result.head.label, 60)}`;
}

function row(result: Result, index: number, openFailed: boolean): Markup {
  const { status } = result;
  const verdict =
    verdictWordingOf(result).word ?? (result.kind === "compare" && status === "passed" ? result.verdict : status);
  const tone = { passed: "good", improved: "good", unchanged: "good", failed: "bad", inconclusive: "quiet" }[
    verdict as string
  ];
  const summary = html`<span class="word ${tone ?? ""}">${verdict}</span> <strong>${subjectOf(result)}</strong><br><span class="small">${withNoBreakSpaces(verdictWordingOf(result).headline)}</span>`;
  return html`<div class="bundled" id="report-${index + 1}">${renderCollapsibleSection(summary, within(pageOf(result), `r${index + 1}-`), openFailed && status === "failed")}</div>`;
}

/**
 * The main content of a page, with a prefix on its ids, so that several pages fit into one document. The patterns match
 * only markup, because text from outside is escaped, including its quotes.
 */
function within(page: string, prefix: string): Markup {
  const main = /<main [^>]*>(.*)<\/main>/s.exec(page)?.[1] ?? "";
  return trustedHtml(
    main
      // A bundle is not in the run's folder.
      .replace(/<p class="files .*?<\/p>/, "")
      .replace(/ (id|name|aria-labelledby|aria-describedby|data-rows)="([^"]*)"/g, ` $1="${prefix}$2"`)
      .replace(/ href="#(?!shape-)([^"]*)"/g, ` href="#${prefix}$1"`)
      .replace(/<(\/?)h1>/g, (_, slash) => (slash === "/" ? "</h2>" : '<h2 class="headline">')),
  );
}
