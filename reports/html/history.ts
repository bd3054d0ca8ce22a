import type { Evidence } from "../../harness/contracts/check.ts";
import { describeEvidence } from "../evidence/describe.ts";
import type { FaultSpan } from "../evidence/lanes.ts";
import { formatMs, formatNumber, plural } from "../format.ts";
import { eventTimeline } from "./charts/timeline.ts";
import { html, type Markup } from "./markup.ts";

const maxEvents = 60;

/** Follows a defect's steps with a chart of who held the lock when, and with the unabridged events. */
export const drawHistory = (
  lanes: Markup,
  evidence: readonly Evidence[],
  title: string,
  faults: readonly FaultSpan[] | undefined,
): Markup => html`${lanes}<div>${eventTimeline(evidence, title, faults)}${eventList(evidence)}</div>`;

function eventList(evidence: readonly Evidence[]): Markup {
  if (evidence.length === 0) return html``;
  const { common, events } = describeEvidence(evidence.slice(0, maxEvents));
  const left = evidence.length - events.length;
  const items = events.map(
    ({ sinceFirstMs, actor, what, facts, note }, index) =>
      html`<li data-ms="${sinceFirstMs}"><span class="n">${index + 1}</span><span class="t">${index === 0 ? "0 ms" : `+${formatMs(sinceFirstMs)}`}</span><span class="a">${actor}</span><span class="w">${what}${facts.length > 0 && html` <span class="fact">${facts.join(", ")}</span>`}${note !== undefined && html`<span class="note">← ${note}</span>`}</span></li>`,
  );
  const intro = common.length === 0 ? "" : html`<p class="small quiet">All in ${common.join(", ")}.</p>`;
  return html`<details><summary>Evidence, ${plural(evidence.length, "event")}</summary>${intro}<ol class="events">${items}</ol>${left > 0 && html`<p class="small quiet">${formatNumber(left)} more events are in result.json.</p>`}</details>`;
}
