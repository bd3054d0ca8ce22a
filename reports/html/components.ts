import { shellLiteral } from "../../harness/core/words.ts";
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import type { Status } from "../../harness/results/common-schema.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { formatDefectTitle } from "../defects/defect.ts";
import type { VerdictWording } from "../document.ts";
import { plural, withNoBreakSpaces } from "../format.ts";
import {
  PROPERTY_STATE_SYMBOLS,
  type PropertyRow,
  type PropertyTable,
  propertyStateLabel,
} from "../summary/properties.ts";
import { describeSecretVariables } from "../summary/secrets.ts";
import { type HtmlFragment, html, type Markup, renderHtmlFragment, sanitizeName } from "./markup.ts";

interface Verdict extends VerdictWording {
  status: Status;
  /** A one-line description of the run, such as its lock, workers and job rate. */
  setting: string;
  /** A subtitle beside the status badge, such as the names of two compared runs. */
  about?: string | undefined;
  /** The run's defects, which come directly below the headline. */
  defects?: HtmlFragment;
  /** The verdict banner's tables of headline metrics and checked properties. */
  tables?: HtmlFragment;
  /** The charts and tables that support the verdict. */
  picture?: HtmlFragment;
  /** The rerun command. Absent on a page with several results. */
  replay?: string;
}

/** The banner at the top of a report: the verdict, its reason, the evidence, the fix and the rerun command. */
export function verdictBanner(verdict: Verdict): Markup {
  const { status, word, headline, reason, fix, next, setting, about, defects, tables, picture, replay } = verdict;
  const step =
    next &&
    html`<p class="why"><strong>Next:</strong> ${renderInlineCode(next.text)}</p>${next.command && copyableCommand(next.command)}`;
  const say = html`<div class="verdict-say"><span class="badge">${word === undefined && signs[status]}${word ?? status}</span>${about !== undefined && html`<span class="about">${about}</span>`}<h1>${wholeWords(withNoBreakSpaces(headline))}</h1>${reason !== undefined && html`<p class="why">${renderInlineCode(withNoBreakSpaces(reason))}</p>`}${step}</div>`;
  const help =
    fix !== undefined && html`<p class="fix"><strong>Fix</strong> ${renderInlineCode(withNoBreakSpaces(fix))}</p>`;
  const secrets = describeSecretVariables(replay ?? "");
  const note = secrets !== undefined && html`<p class="small">${secrets}</p>`;
  const again = replay !== undefined && html`<p class="again">Run it again</p>${copyableCommand(replay)}${note}`;
  const first = renderHtmlFragment(tables) !== "" && html`<div class="verdict-do">${tables}</div>`;
  const shown = renderHtmlFragment(picture) !== "" && html`<div class="picture">${picture}</div>`;
  return html`<div class="verdict is-${word === undefined ? status : "neutral"}">${say}${defects}${first}${shown}<div class="verdict-do">${help}${again}<p class="small quiet">${setting}</p></div></div>`;
}

/** Shows text between backticks as code. */
export const renderInlineCode = (text: string): HtmlFragment =>
  text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 1 ? html`<code>${part}</code>` : part));

/**
 * Prevents line breaks inside hyphenated names such as `set-nx`, before the punctuation that follows them, and inside
 * short quotations.
 */
const wholeWords = (text: string): HtmlFragment =>
  text
    .split(/(\(?[\w./]+(?:-[\w./]+)+[,:;)]*|"[\w ?]{1,16}")/)
    .map((part, index) => (index % 2 === 1 ? html`<span class="whole">${part}</span>` : part));

const sign = (shape: Markup) =>
  html`<svg viewBox="0 0 20 20" aria-hidden="true" fill="none" stroke="currentColor" stroke-width="2.2" stroke-linecap="round" stroke-linejoin="round">${shape}</svg>`;

/** An icon for each status, so that colour is not the only signal. */
const signs: Record<Status, Markup> = {
  passed: sign(html`<circle cx="10" cy="10" r="8.5"/><path d="M6 10.4l2.8 2.8L14.2 7.4"/>`),
  failed: sign(html`<path d="M6.3 1.5h7.4l4.8 4.8v7.4l-4.8 4.8H6.3l-4.8-4.8V6.3z"/><path d="M7 7l6 6M13 7l-6 6"/>`),
  unknown: sign(
    html`<path d="M10 1.2L18.8 10 10 18.8 1.2 10z"/><path d="M7.9 7.6a2.2 2.2 0 1 1 3 2.1c-.7.3-.9.7-.9 1.5M10 13.9v.1"/>`,
  ),
  interrupted: sign(html`<rect x="1.8" y="1.8" width="16.4" height="16.4" rx="3"/><path d="M7.5 6.5v7M12.5 6.5v7"/>`),
};

/** A region that scrolls sideways, so that the whole page does not. It can get the keyboard focus. */
export function scrollableRegion(label: string, content: HtmlFragment): Markup {
  return html`<div class="scroll" tabindex="0" role="region" aria-label="${label}">${content}</div>`;
}

/** Renders a shell command with a Copy button. */
export function copyableCommand(text: string): Markup {
  return html`<div class="command"><code>${text}</code><button type="button" class="js-only" data-copy>Copy</button></div>`;
}

/**
 * Defers rendering of a large collapsed section until the reader expands it. Without JavaScript, the content is
 * rendered immediately.
 */
export const renderOnExpand = (content: HtmlFragment): Markup => html`<noscript>${content}</noscript>`;

export function renderCollapsibleSection(summary: HtmlFragment, content: HtmlFragment, open = false): Markup {
  return html`<details${open && html` open`}><summary>${summary}</summary>${content}</details>`;
}

/** A group of at most twelve tabs. Printing shows the content of every tab. */
export function renderTabGroup(id: string, all: readonly { title: string; content: HtmlFragment }[]): Markup {
  const options = all.map(
    ({ title }, index) =>
      html`<label><input type="radio" name="${id}"${index === 0 && html` checked`}><span>${title}</span></label>`,
  );
  return html`<div class="choice"><div class="options" role="radiogroup" aria-label="What is shown">${options}</div>${all.map(({ content }) => html`<div class="chosen">${content}</div>`)}</div>`;
}

export function renderSentenceList(list: readonly HtmlFragment[]): Markup {
  if (list.length === 0) return html``;
  return html`<ul class="plainlist">${list.map((sentence) => html`<li>${typeof sentence === "string" ? renderInlineCode(withNoBreakSpaces(sentence)) : sentence}</li>`)}</ul>`;
}

export function renderWarningList(list: readonly string[]): Markup {
  return html`${list.map((text) => html`<p class="warning"><strong>Warning.</strong> ${renderInlineCode(text)}</p>`)}`;
}

/** Renders name-value pairs as a definition list. */
export function renderDefinitionList(entries: readonly (readonly [string, HtmlFragment])[]): Markup {
  return html`<dl class="facts">${entries.map(([term, value]) => html`<div><dt>${term}</dt><dd>${value}</dd></div>`)}</dl>`;
}

type Run = Pick<Result, "argv" | "tool" | "environment" | "config">;

/** The machine and the configuration of the run, at the end of every report. */
export function renderRunMetadata({ argv, tool, environment, config }: Run): Markup {
  const { redis } = environment;
  const typed = `harness ${argv.map(shellLiteral).join(" ")}`;
  return html`<p class="small quiet">As it was typed: <code>${typed}</code></p>
${renderDefinitionList([
  [
    "Holdfast",
    `${sanitizeName(tool.version)}${tool.commit === null ? "" : `, ${sanitizeName(tool.commit.slice(0, 12))}`}${tool.dirty === true ? ", with local changes" : ""}`,
  ],
  ["Node and system", `Node ${sanitizeName(environment.node)}, ${sanitizeName(environment.os)}`],
  ["Machine", `${sanitizeName(environment.cpu)}, ${plural(environment.cores, "core")}`],
  ...(redis === undefined
    ? []
    : ([
        ["Redis", `${sanitizeName(redis.version)}: ${sanitizeName(redis.source)} (${sanitizeName(redis.how, 300)})`],
      ] as const)),
])}${renderCollapsibleSection("Configuration", configuration(config))}`;
}

function configuration(config: Readonly<Record<string, unknown>>): Markup {
  const lines = (JSON.stringify(config, null, 2) ?? "").split("\n");
  const left = lines.length - 400;
  return html`<pre class="scroll pad" tabindex="0">${lines.slice(0, 400).map((line) => html`${sanitizeName(line, 300)}\n`)}${left > 0 && `... ${left} more lines in result.json`}</pre>`;
}

/** Renders the checked properties as HTML rows, each of which expands to show its evidence. */
export function propertyRows({ groups, leftOut }: PropertyTable): Markup {
  const lists = groups.map(
    ({ arm, rows, tested }) =>
      html`${arm !== undefined && html`<h4>${arm}</h4>`}${rows.length > 0 && html`<ul aria-label="Properties">${rows.map(renderRow)}</ul>`}${tested !== "" && html`<p class="small quiet">${tested}</p>`}`,
  );
  return html`<div class="properties">${lists}${leftOut !== undefined && html`<p class="small quiet">${leftOut}</p>`}</div>`;
}

export const renderVerdictCaveats = ({ limits, assumptions, known }: PropertyTable): Markup =>
  html`${limits.map((limit) => html`<p class="limit"><strong>Not guaranteed:</strong> ${limit}</p>`)}${assumptions.map((line) => html`<p class="limit"><strong>Assumed:</strong> ${line}</p>`)}${known.map(({ label, text }) => html`<p class="limit"><strong>${label}:</strong> ${text}</p>`)}`;

function renderRow({ name, state, detail, defects, evidence, limits }: PropertyRow): Markup {
  const { sign, tone } = PROPERTY_STATE_SYMBOLS[state];
  const summary = html`<span class="${tone}" aria-hidden="true">${sign}</span> ${name} <span class="state ${tone}">${propertyStateLabel(state)}</span>`;
  const said = state === "held" ? `No violation was found${detail && ` in ${detail}`}.` : capitalizeFirstWord(detail);
  const lines =
    evidence.length > 0 && html`<pre class="scroll pad" tabindex="0">${evidence.map((line) => html`${line}\n`)}</pre>`;
  const content = html`<p>${renderInlineCode(said)}</p>${lines}${defects.map((defect) => html`<p><a href="#defect-${defect.number}">${formatDefectTitle(defect)}</a></p>`)}${limits.map((limit) => html`<p class="small">Not guaranteed: ${limit}</p>`)}`;
  // Expand untested properties by default, so that the reason is visible.
  return html`<li>${renderCollapsibleSection(summary, content, state === "not tested")}</li>`;
}
