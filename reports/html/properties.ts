import { capital } from "../../harness/results/causes.ts";
import { type PropertyRow, type PropertyTable, stateMarks } from "../summary/properties.ts";
import { causeInRow, disclosure } from "./components.ts";
import { html, type Markup } from "./markup.ts";

/** A row for each property, which opens to its evidence. */
export function propertyRows({ groups, leftOut }: PropertyTable): Markup {
  const lists = groups.map(
    ({ arm, rows, tested }) =>
      html`${arm !== undefined && html`<h4>${arm}</h4>`}<ul aria-label="Properties">${rows.map(renderRow)}</ul>${tested !== "" && html`<p class="small quiet">${tested}</p>`}`,
  );
  return html`<div class="properties">${lists}${leftOut !== undefined && html`<p class="small quiet">${leftOut}</p>`}</div>`;
}

export const limitLines = ({ limits }: PropertyTable): Markup =>
  html`${limits.map((limit) => html`<p class="limit"><strong>Limit:</strong> ${limit}</p>`)}`;

function renderRow({ name, state, detail, causes, evidence, limits }: PropertyRow): Markup {
  const { sign, tone } = stateMarks[state];
  const summary = html`<span class="${tone}" aria-hidden="true">${sign}</span> ${name} <span class="state ${tone}">${state}</span>`;
  const said = state === "held" ? `It never broke${detail && ` in ${detail}`}.` : capital(detail);
  const lines =
    evidence.length > 0 && html`<pre class="scroll pad" tabindex="0">${evidence.map((line) => html`${line}\n`)}</pre>`;
  const content = html`<p>${said}</p>${lines}${causes.map((cause) => causeInRow(cause, detail))}${limits.map((limit) => html`<p class="small">Limit: ${limit}</p>`)}`;
  // The reason why a property was not tested is what the reader needs next.
  return html`<li>${disclosure(summary, content, state === "not tested")}</li>`;
}
