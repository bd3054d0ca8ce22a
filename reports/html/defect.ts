// Renders a defect for the HTML report: its title, the user's code, a diagram of the steps, and what to do.
import { findingTag } from "../../harness/results/causes.ts";
import { type Defect, type DefectStep, findMarkedSource, formatDefectTitle, labelSteps } from "../defects/defect.ts";
import { explainCheckOfFinding } from "../evidence/describe.ts";
import { shortenPlace } from "../evidence/source.ts";
import { formatNumber } from "../format.ts";
import { copyableCommand, renderCollapsibleSection, renderInlineCode, renderSentenceList } from "./components.ts";
import { html, type Markup, sanitizeName } from "./markup.ts";
import { drawSource } from "./source.ts";

const MAX_DEFECTS = 40;
const MAX_STEPS = 60;

/** @param id the prefix of the cards' anchors */
export function renderDefectCards(defects: readonly Defect[], id: string): Markup {
  const cards = defects.slice(0, MAX_DEFECTS).map((defect, index) => {
    const anchor = (defect.number === undefined ? defect.id : undefined) ?? `${id}-${defect.number ?? index + 1}`;
    return html`<article class="finding${defect.isTolerated && " inherent"}" id="${anchor}" aria-labelledby="${anchor}-title"><h3 id="${anchor}-title">${formatDefectTitle(defect)}</h3>${renderDefectBody(defect)}</article>`;
  });
  const left = defects.length - MAX_DEFECTS;
  return html`${cards}${left > 0 && html`<p class="quiet">${formatNumber(left)} more findings are in result.json.</p>`}`;
}

/** Everything below a defect's title. */
export function renderDefectBody(defect: Defect): Markup {
  const { steps, diagram, notes, output = [], trigger, contrast, fix, replay } = defect;
  const source = findMarkedSource(defect);
  const lanes = drawLanes(steps.slice(0, MAX_STEPS));
  return html`${[
    source && drawSource({ ...source, notes: [] }),
    diagram?.(lanes) ?? lanes,
    notes.map((note) => html`<p class="why">${renderInlineCode(note)}</p>`),
    output.length > 0 && html`<pre class="scroll pad" tabindex="0">${output.map((line) => html`${line}\n`)}</pre>`,
    trigger && html`<p><strong>Trigger:</strong> ${trigger}</p>`,
    contrast && html`<p><strong>Passes:</strong> ${contrast}</p>`,
    fix && html`<p class="fix"><strong>Fix</strong> ${renderInlineCode(fix)}</p>`,
    replay && html`<p class="again">Replay</p>${copyableCommand(replay)}`,
    renderDetails(defect),
  ]}`;
}

function renderDetails(defect: Defect): Markup | false {
  const { details = [], types = [], sources = [], test, accept } = defect;
  const content = html`${[
    renderSentenceList(details),
    test && html`<p class="small">A regression test with these steps: <a href="./${test}">${test}</a></p>`,
    accept && html`<p class="again">To accept this defect as known</p>${copyableCommand(accept)}`,
    types.length > 0 && html`<ul class="tags" aria-label="Finding type">${types.map(renderFindingType)}</ul>`,
    sources.filter((one) => one.lines.length > 0 && one !== findMarkedSource(defect)).map(drawSource),
  ]}`;
  return content.text !== "" && renderCollapsibleSection("Details", content);
}

/** Renders a finding's type as an element that expands to explain its check. */
function renderFindingType(type: NonNullable<Defect["types"]>[number]): Markup {
  const label = html`${sanitizeName(findingTag(type), 100)}${type.count > 1 && html` <small>${formatNumber(type.count)} ×</small>`}`;
  const meaning = explainCheckOfFinding(type);
  return html`<li>${meaning === undefined ? label : renderCollapsibleSection(label, html`<p>${meaning}</p>`)}</li>`;
}

/**
 * Draws the steps as a sequence diagram, with a lane for each actor. On a narrow screen, the style turns it into a
 * list.
 */
function drawLanes(steps: readonly DefectStep[]): Markup {
  if (steps.length === 0) return html``;
  const actors = [...new Set(steps.flatMap(({ actor }) => actor || []))];
  const labels = labelSteps(steps);
  const rows = steps.map(({ actor, text, isFault, note, place }, index) => {
    const box = html`<div${isFault && html` class="is-fault"`}><b>${actor}</b> ${isFault && "Fault: "}${text}${place && html` <small>${shortenPlace(place)}</small>`}${note && html` <em>← ${note}</em>`}</div>`;
    const cells = actor
      ? actors.map((lane) => html`<td>${lane === actor && box}</td>`)
      : html`<td colspan="${Math.max(1, actors.length)}">${box}</td>`;
    return html`<tr><th scope="row">${labels[index]}</th>${cells}</tr>`;
  });
  return html`<table class="sequence" aria-label="Steps"><thead><tr><td></td>${actors.map((actor) => html`<th scope="col">${actor}</th>`)}</tr></thead><tbody>${rows}</tbody></table>`;
}
