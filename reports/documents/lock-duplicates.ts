// Renders the HTML report's duplicate counts for each lock and handler, and one example of a duplicated job.
import { lockFigures } from "../../harness/results/figures/lock.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { TextTone } from "../document.ts";
import { escapeAndTruncate, formatNumber, plural, withNoBreakSpaces } from "../format.ts";
import { duplicateTimeline } from "../html/charts/timeline.ts";
import { scrollableRegion } from "../html/components.ts";
import { html, type Markup } from "../html/markup.ts";
import { ALREADY_DONE_CHECK_LABEL } from "../summary/handler.ts";
import { locksWithoutBaselines } from "../summary/lock.ts";
import { describeMeasurementPhase } from "../summary/lock-benchmarks.ts";
import { type DuplicateJobCounts, locksAndMainBaseline } from "../summary/lock-figures.ts";
import { lockOrBaselineLabel } from "./lock-metric-table.ts";
import { toneOfDuplicates } from "./lock-tables.ts";

const PLAIN_HEADING = html`<th scope="row">Without<small>${ALREADY_DONE_CHECK_LABEL}</small></th>`;
const CAREFUL_HEADING = html`<th scope="row">With<small>${ALREADY_DONE_CHECK_LABEL}</small></th>`;

/**
 * Draws the table of duplicate jobs: rows with and without the "already done?" check, and a column for no lock and for
 * each lock.
 */
export function drawDuplicateJobsTable(result: LockResult): Markup {
  const { plainHandler } = result;
  const { label } = lockFigures.duplicates;
  const arms = locksAndMainBaseline(result);
  const head = html`<tr><th scope="col"><span class="sr">Handler</span></th>${arms.map((arm) => html`<th scope="col">${lockOrBaselineLabel(arm)}</th>`)}</tr>`;
  const plainCells = arms.map(({ name }) => drawCell(plainHandler?.find(({ arm }) => arm === name)));
  const judgedCells = arms.map((arm) => drawCell(arm.jobs, arm.role === "lock" ? toneOfDuplicates(arm) : "plain"));
  const rows = html`${plainHandler && html`<tr>${PLAIN_HEADING}${plainCells}</tr>`}<tr>${result.plan.handler === "plain" ? PLAIN_HEADING : CAREFUL_HEADING}${judgedCells}</tr>`;
  const losses = arms
    .filter(({ jobs }) => jobs.lost > 0)
    .map(
      (arm) => html`<p class="small bad">${plural(arm.jobs.lost, "job")} lost with ${lockOrBaselineLabel(arm)}.</p>`,
    );
  return html`<figure class="handlers"><figcaption>${label}, by handler<small>${withNoBreakSpaces(describeMeasurementPhase("rounds", result))}.</small></figcaption>${scrollableRegion(label, html`<table><thead>${head}</thead><tbody>${rows}</tbody></table>`)}${losses}</figure>`;
}

function drawCell(jobs: DuplicateJobCounts | undefined, tone: TextTone = "plain"): Markup {
  if (!jobs) return html`<td>–</td>`;
  return html`<td class="${tone}">${formatNumber(jobs.duplicated)} <small>of ${formatNumber(jobs.executed)}</small></td>`;
}

export function drawDuplicateExample(result: LockResult): Markup {
  const { duplicateExample: example } = result;
  if (!example) return html``;
  const lock = locksWithoutBaselines(result).find(({ name }) => name === example.arm);
  const title = `One duplicate ${lock ? `with ${lockOrBaselineLabel(lock)}, but without ${ALREADY_DONE_CHECK_LABEL}` : "without a lock"}`;
  const bar = lock ? "holds the lock" : "has the job";
  const note = `The queue delivered job ${escapeAndTruncate(example.job, 40)} again before it was acknowledged. Bar: the worker ${bar}. Dot: the job takes effect.`;
  return html`<figure class="bars duplicate"><figcaption>${title}<small>${note}</small></figcaption>${duplicateTimeline(example, title)}</figure>`;
}
