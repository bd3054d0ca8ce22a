import { createHash } from "node:crypto";
import type { Status } from "../../harness/results/common-schema.ts";
import { embedResult } from "../../harness/results/in-page.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import {
  type Block,
  type BuiltInReporter,
  type Cell,
  cellText,
  isHeadingRow,
  type ReportDocument,
  type Section,
  type Table,
} from "../document.ts";
import { documentOf } from "../documents/registry.ts";
import { enumerate, formatDuration, formatInstant, plural, unbroken } from "../format.ts";
import { propertyTableOf } from "../summary/properties.ts";
import { spokenVerdict } from "../summary/verdict.ts";
import { definitionsFor } from "./charts/figure.ts";
import { timelineLegend } from "./charts/timeline.ts";
import {
  causeCards,
  causePicture,
  command,
  disclosure,
  limitLines,
  propertyRows,
  runFacts,
  scrolling,
  sentences,
  verdictBanner,
  warnings,
  withCode,
} from "./components.ts";
import { type Fragment, html, type Markup, name, render, trusted } from "./markup.ts";
import { scriptFor } from "./script.ts";
import { base, components, tokens } from "./style.ts";

/** The page of one result: its verdict with the evidence and the warnings, then the sections. */
function renderDocument(result: Result, document: ReportDocument): string {
  const { kind, about, setting, overview, evidence, sections } = document;
  const { status, replay, startedAt } = result;
  const verdict = spokenVerdict(result);
  const verdictText = [verdict.headline, verdict.reason].join(" ");
  const shown = html`${evidence.map((block, index) => renderBlock(block, `evidence-${index}`, "The evidence", verdictText))}`;
  // Show the timeline's legend once, with the evidence in the verdict banner.
  const legend = timelineLegend(shown);
  const banner = verdictBanner({
    ...verdict,
    status,
    about,
    replay,
    tables: firstTables(result, document),
    picture: html`${overview && renderTable("Overview", overview)}${shown}${legend}`,
    setting: `${setting} ${formatInstant(startedAt)}.`,
  });
  return renderPage({
    title: `${verdict.word ?? status}: ${verdict.headline.slice(0, 120)}`,
    kind,
    id: name(result.id),
    startedAt: name(startedAt),
    version: name(result.tool.version),
    results: result.kind === "compare" ? [] : [result],
    verdict: html`${banner}${warnings([...result.warnings, ...(document.warnings ?? [])])}`,
    sections: [
      ...sections.map((section) => renderSection(section, legend.text === "")),
      { id: "plan", title: "Machine", content: html`${heading("plan", "Machine and command")}${runFacts(result)}` },
    ],
  });
}

/** Renders the top of the HTML report: the headline charts or metrics, the checked properties, and what is not guaranteed. */
function firstTables(result: Result, document: ReportDocument): Markup {
  const properties = propertyTableOf(result, document);
  const { charts, figures, figureNotes = [] } = document;
  if (charts) {
    const notes = figureNotes.length > 0 && html`<p class="takeaway">${withCode(unbroken(figureNotes.join(" ")))}</p>`;
    return html`${notes}${charts()}${properties && html`<div class="checks">${propertyRows(properties)}</div>${limitLines(properties)}`}`;
  }
  if (!properties && !figures) return html``;
  return html`<div class="first-tables">${figures && html`<div class="figures">${renderTable("Figures", figures)}${figureNotes.map((note) => html`<p class="small">${withCode(note)}</p>`)}</div>`}${properties && propertyRows(properties)}</div>${properties && limitLines(properties)}`;
}

function renderSection({ id, title, lead, blocks }: Section, withLegend: boolean): PageSection {
  const content = html`${blocks.map((block, index) => renderBlock(block, `${id}-${index}`, title))}`;
  if (content.text === "") return { id, title, content };
  return {
    id,
    title,
    content: html`${heading(id, title, lead && withCode(lead))}${withLegend && timelineLegend(content)}${content}`,
  };
}

/**
 * Renders one block of a report as HTML.
 * @param id the prefix of the anchors in the block
 * @param title the label for screen readers
 * @param verdictText the text of the verdict, if the block is shown beside it
 */
function renderBlock(block: Block, id: string, title: string, verdictText?: string): Markup {
  if (typeof block === "string") return html`<p>${unbroken(block)}</p>`;
  if ("list" in block) return sentences(block.list);
  if ("table" in block) return renderTable(title, block.table);
  if ("code" in block) return command(block.code);
  if ("picture" in block) return block.picture();
  if ("causes" in block)
    return verdictText === undefined
      ? causeCards(block.causes, id)
      : html`${block.causes.map((cause) => causePicture(cause, false, verdictText))}`;
  const { details, blocks } = block;
  return disclosure(details, html`${blocks.map((one, index) => renderBlock(one, `${id}-${index}`, details))}`);
}

function renderTable(title: string, { head, align, rows }: Table): Markup {
  const classOf = (index: number) =>
    align[index] === "r" ? html` class="num"` : align[index] === "t" && html` class="text"`;
  const heads = head.map((cell, index) => {
    const small = typeof cell === "object" && cell.small !== undefined && html`<small>${cell.small}</small>`;
    return html`<th scope="col"${align[index] === "r" && html` class="num"`}>${small}${cellText(cell)}</th>`;
  });
  const body = rows.map((row) => {
    const [first = "", ...cells] = row;
    if (isHeadingRow(row, head))
      return html`<tr><td class="conditions" colspan="${head.length}">${renderCell(first)}</td></tr>`;
    const small = typeof first === "object" && first.small !== undefined && html`<small>${first.small}</small>`;
    return html`<tr><th scope="row">${renderCell(first)}${small}</th>${cells.map((cell, index) => html`<td${classOf(index + 1)}>${renderCell(cell)}</td>`)}</tr>`;
  });
  return scrolling(title, html`<table class="sticky"><thead><tr>${heads}</tr></thead><tbody>${body}</tbody></table>`);
}

function renderCell(cell: Cell): Markup {
  if (typeof cell === "string") return html`${unbroken(cell)}`;
  const { text, tone = "plain", href } = cell;
  const shown = href === undefined ? html`${unbroken(text)}` : html`<a href="#${href}">${text}</a>`;
  return tone === "plain" ? shown : html`<span class="${tone}">${shown}</span>`;
}

interface PageSection {
  id: string;
  /** The section's label in the navigation bar. */
  title: string;
  content: Fragment;
}

interface Page {
  /** The title that the browser's tab shows. */
  title: string;
  /** The report type in the page header, such as "lock report". */
  kind: string;
  verdict: Fragment;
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
 * Drops the CSS rules whose classes appear in neither the page nor its script. Each rule must be on its own line and start with its
 * classes. Lines that also close a group of rules are kept.
 */
function styleFor(page: string): string {
  const isWhole = (rule: string) => rule.startsWith(".") && rule.split("{").length === rule.split("}").length;
  const isUsed = (selector: string) =>
    [...selector.matchAll(/\.([a-z][\w-]*)/g)].every(([, name = ""]) => page.includes(name));
  const rules = components.split("\n").filter((rule) => !isWhole(rule) || rule.split("{")[0]?.split(",").some(isUsed));
  return [tokens, base, rules.join("\n")].join("").replace(/\n+/g, "\n");
}

const mark = html`<svg viewBox="0 0 20 20" aria-hidden="true"><path d="M3 17V7a4 4 0 0 1 8 0v6a3 3 0 0 0 6 0V3" fill="none" stroke="currentColor" stroke-width="2.6" stroke-linecap="round"/></svg>`;

/** One self-contained document. Its content security policy forbids loading anything. */
function renderPage(page: Page): string {
  const sections = page.sections.filter(({ content }) => render(content) !== "");
  const body = html`<a class="skip" href="#verdict">To the verdict</a>
<header class="top"><div class="wrap"><div class="mark">${mark}Holdfast <span>${page.kind}</span></div>
<nav aria-label="Sections">${sections.map(({ id, title }) => html`<a href="#${id}">${title}</a>`)}</nav>
<button type="button" id="theme" class="js-only" aria-label="Switch between dark and light">◐</button></div></header>
<main class="wrap"><div id="verdict">${page.verdict}</div>
${sections.map(({ id, content }) => html`<section id="${id}" aria-labelledby="${id}-title">${content}</section>\n`)}</main>
<footer><div class="wrap">Run ${page.id}, ${formatInstant(page.startedAt)}. Holdfast ${page.version}. This file is complete in itself: it loads nothing and sends nothing.</div></footer>`;
  const shown = render(html`${definitionsFor(render(body))}\n${body}`);
  const script = scriptFor(shown);
  const style = styleFor(`${shown}${script}`);
  return render(html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policyOf(style, script)}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="referrer" content="no-referrer">
<meta name="color-scheme" content="light dark">
<meta name="generator" content="holdfast">
<link rel="icon" href="data:,">
<title>${page.title}</title>
<style>${trusted(style)}</style>
</head>
<body>
${trusted(shown)}
<script>${trusted(script)}</script>
${trusted(page.results.map(embedResult).join("\n"))}
</body>
</html>
`);
}

/** Renders a section's heading, which also serves as the section's accessible name. */
function heading(id: string, title: string, lead?: Fragment): Markup {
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

const pageOf = (result: Result): string => renderDocument(result, documentOf(result));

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
    id: name(first?.id ?? ""),
    startedAt: name(first?.startedAt ?? ""),
    version: name(first?.tool.version ?? ""),
    results,
    verdict: verdictBanner({
      status,
      word: undefined,
      headline: headlineOf(results),
      reason: worst === undefined ? whyBundlePasses(results) : `${worst.kind}: ${spokenVerdict(worst).headline}`,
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

/** The headline for a bundle of passing reports. It mentions any inconclusive comparison, since that also counts as a pass. */
function whyBundlePasses(results: readonly Result[]): string {
  const open = results.find((result) => result.kind === "compare" && result.verdict === "inconclusive");
  if (open === undefined) return "Nothing was found.";
  return `No check fails, but a comparison is inconclusive. ${spokenVerdict(open).headline}`;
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
    : `${plural(results.length, "report")}: ${enumerate(said)}.`;
}

/** A short label for one report in a bundle: the kind of run and its options. */
function subjectOf(result: Result): string {
  if (result.kind !== "compare")
    return `${result.kind}: ${name(result.replay.replace(/^(npx )?harness \w+ ?/, "") || "defaults", 120)}`;
  return `compare, ${result.of}: ${name(result.base.label, 60)} against ${name(result.head.label, 60)}`;
}

function row(result: Result, index: number, openFailed: boolean): Markup {
  const { status } = result;
  const verdict =
    spokenVerdict(result).word ?? (result.kind === "compare" && status === "passed" ? result.verdict : status);
  const tone = { passed: "good", improved: "good", unchanged: "good", failed: "bad", inconclusive: "quiet" }[
    verdict as string
  ];
  const summary = html`<span class="word ${tone ?? ""}">${verdict}</span> <strong>${subjectOf(result)}</strong><br><span class="small">${unbroken(spokenVerdict(result).headline)}</span>`;
  return html`<div class="bundled" id="report-${index + 1}">${disclosure(summary, within(pageOf(result), `r${index + 1}-`), openFailed && status === "failed")}</div>`;
}

/**
 * The main content of a page, with a prefix on its ids, so that several pages fit into one document. The patterns match
 * only markup, because text from outside is escaped, including its quotes.
 */
function within(page: string, prefix: string): Markup {
  const main = /<main class="wrap">(.*)<\/main>/s.exec(page)?.[1] ?? "";
  return trusted(
    main
      .replace(/ (id|name|aria-labelledby|aria-describedby|data-rows)="([^"]*)"/g, ` $1="${prefix}$2"`)
      .replace(/ href="#(?!shape-)([^"]*)"/g, ` href="#${prefix}$1"`)
      .replace(/<(\/?)h1>/g, (_, slash) => (slash === "/" ? "</h2>" : '<h2 class="headline">')),
  );
}
