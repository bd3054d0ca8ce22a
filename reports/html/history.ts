import type { Evidence } from "../../harness/contracts/check.ts";
import { makeShortener } from "../defects/history-steps.ts";
import { describeEvent, nameActor } from "../evidence/describe.ts";
import type { FaultSpan } from "../evidence/lanes.ts";
import { escapeAndTruncate, formatMs, formatNumber, plural } from "../format.ts";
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
  const shorten = makeShortener(evidence);
  const hasSeveralJobs = new Set(evidence.flatMap(({ job }) => job ?? [])).size > 1;
  const left = evidence.length - maxEvents;
  const items = evidence.slice(0, maxEvents).map((event, index) => {
    const { atNs, job, error, detail, note } = event;
    const sinceFirstMs = (atNs - evidence[0]!.atNs) / 1e6;
    const facts = [
      hasSeveralJobs && job && `job ${job}`,
      typeof detail?.place === "string" && `at ${detail.place}`,
      error,
    ];
    const fact = escapeAndTruncate(facts.filter(Boolean).join(", "), 400);
    return html`<li data-ms="${sinceFirstMs}"><span class="n">${index + 1}</span><span class="t">${index === 0 ? "0 ms" : `+${formatMs(sinceFirstMs)}`}</span><span class="a">${nameActor(event)}</span><span class="w">${shorten(describeEvent(event))}${fact && html` <span class="fact">${fact}</span>`}${note !== undefined && html`<span class="note">← ${escapeAndTruncate(shorten(note), 400)}</span>`}</span></li>`;
  });
  return html`<details><summary>Evidence, ${plural(evidence.length, "event")}</summary><ol class="events">${items}</ol>${left > 0 && html`<p class="small quiet">${formatNumber(left)} more events are in result.json.</p>`}</details>`;
}
