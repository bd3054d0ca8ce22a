import { scaleLinear } from "d3-scale";
import type { Evidence } from "../../../harness/contracts/check.ts";
import type { DuplicateExample } from "../../../harness/results/lock-schema.ts";
import {
  type FaultSpan,
  layOutWorkerTimeline,
  type TimelineEventMarker,
  type TimelineLockHold,
  type TimelineSpan,
  type WorkerTimelineLane,
  workerOfFaultTarget,
} from "../../evidence/lanes.ts";
import { formatDuration } from "../../format.ts";
import { html, type Markup, truncateChartLabel } from "../markup.ts";

const laneColours = ["s1", "s-control", "s3", "s2", "s4", "s5"] as const;
const maxLanes = 12;
const maxFaultRows = 4;
const laneHeight = 56;
const faultRowHeight = 16;

/**
 * Draws a finding's timeline with a row for each worker: who held the lock, who was paused and who wrote, and when.
 * Positions are percentages of the width, so that one drawing fits every window. The page's script zooms by changing
 * them.
 * @param near the faults that the run recorded for the same time
 */
export function eventTimeline(evidence: readonly Evidence[], label: string, near: readonly FaultSpan[] = []): Markup {
  const diagram = layOutWorkerTimeline(evidence);
  // Skip the diagram if it would show no lock, job or command events. The plain event list is clearer then.
  const isWorthDrawing = diagram.lanes.some(({ marks }) =>
    marks.some(({ kind, command }) => kind !== "other" || command),
  );
  if (!isWorthDrawing || diagram.endMs <= 0) return html``;
  const lanes = diagram.lanes.slice(0, maxLanes);
  const left = diagram.lanes.length - lanes.length;
  // Prefer the run's record of a fault, because the evidence may contain only its end.
  const isNear = (fault: FaultSpan) => near.some(({ name, target }) => name === fault.name && target === fault.target);
  const faults = [...near, ...diagram.faults.filter((fault) => !isNear(fault))];
  const place = timeScale(diagram.endMs);
  const globalFaults = faults.filter(({ worker }) => worker === undefined).slice(0, maxFaultRows);
  const faultTop = diagram.overlaps.length > 0 ? 18 : 2;
  const top = faultTop + globalFaults.length * faultRowHeight;
  const bottom = top + lanes.length * laneHeight;
  const y = (index: number) => top + index * laneHeight + 36;
  const drawn = html`<g class="ticks" data-top="${top}" data-bottom="${bottom}">${drawTicks(place, { top, bottom })}</g><g class="moves">${globalFaults.map((fault, index) => drawFault(fault, place, faultTop + index * faultRowHeight, { top, bottom }))}${faults.map((fault) => fault.worker !== undefined && drawStop(fault, lanes, place, y))}${diagram.overlaps.slice(0, 3).map((overlap, index) => drawOverlap(overlap, place, { top, bottom }, index === 0))}${lanes.map((lane, index) => drawLane(lane, index, place, y(index)))}</g>${lanes.map((lane, index) => laneTitle(lane, y(index)))}`;
  return html`<figure class="timeline" data-end="${diagram.endMs}"><svg height="${bottom + 20}" role="img" aria-label="Timeline: ${label}">${drawn}</svg>${left > 0 && html`<p class="small quiet">${left} more executions are in the list below.</p>`}</figure>`;
}

/** The two executions of one job, with the pauses that hit them. */
export function duplicateTimeline({ executions, faults }: DuplicateExample, label: string): Markup {
  const place = timeScale(Math.max(1, ...executions.map(({ endMs }) => endMs)));
  const spans = faults.map((fault) => ({ ...fault, worker: workerOfFaultTarget(fault.target) }));
  const globalFaults = spans.filter(({ worker }) => worker === undefined).slice(0, maxFaultRows);
  const top = 2 + globalFaults.length * faultRowHeight;
  const band = { top, bottom: top + executions.length * laneHeight };
  const y = (index: number): number => top + index * laneHeight + 36;
  const bars = executions.map(
    ({ startMs, endMs }, index) =>
      html`<rect class="hold s1" x="${place.at(startMs)}" y="${y(index) - 8}" width="${place.length(startMs, endMs)}" height="16"/>`,
  );
  const marks = executions.map(
    ({ worker, attempt, effectMs }, index) =>
      html`${laneTitle({ worker, execution: `delivery ${attempt}` }, y(index))}<use href="#shape-effect" x="${place.at(effectMs)}" y="${y(index)}"/>`,
  );
  const pauses = globalFaults.map((fault, index) => drawFault(fault, place, 2 + index * faultRowHeight, band));
  const stops = spans.map((fault) => drawStop(fault, executions, place, y));
  return html`<svg height="${band.bottom + 20}" role="img" aria-label="${label}">${drawTicks(place, band)}${pauses}${bars}${stops}${marks}</svg>`;
}

function drawTicks(place: TimeScale, { top, bottom }: Band): Markup[] {
  const ticks = scaleLinear().domain([0, place.endMs]).ticks(4);
  return ticks.map(
    (ms) =>
      html`<line class="grid" x1="${place.at(ms)}" x2="${place.at(ms)}" y1="${top}" y2="${bottom}"/><text class="tick" x="${place.at(ms)}" y="${bottom + 15}" text-anchor="${ms === 0 ? "start" : "middle"}">${formatDuration(ms)}</text>`,
  );
}

/** Converts times and durations to percentages of the width. A margin keeps marks at the edge from being cut off. */
export interface TimeScale {
  endMs: number;
  at(ms: number): string;
  length(fromMs: number, toMs: number): string;
  share(ms: number): number;
}

export function timeScale(endMs: number): TimeScale {
  const share = (ms: number) => 1.5 + (97 * Math.min(endMs, Math.max(0, ms))) / endMs;
  // Four decimals are exact to a pixel at the highest zoom.
  const percent = (value: number) => `${Number(value.toFixed(4))}%`;
  return {
    endMs,
    share,
    at: (ms) => percent(share(ms)),
    // A rectangle without a width is not drawn. A very short one is visible by its outline, which does not grow with
    // the zoom.
    length: (fromMs, toMs) => percent(Math.max(0.0001, share(toMs) - share(fromMs))),
  };
}

/**
 * Turns a job execution's id into a label: `j2/1@2.1` becomes `job j2`, and `j2/3@2.1` becomes `job j2, delivery 3`.
 */
const executionText = (execution: string): string =>
  execution.replace(/^(.*)\/(\d+)@[\d.]+$/, (_, job, nth) => `job ${job}${nth === "1" ? "" : `, delivery ${nth}`}`);

const laneTitle = ({ worker, execution }: Pick<WorkerTimelineLane, "worker" | "execution">, y: number): Markup =>
  html`<text class="label strong halo" x="0" y="${y - 22}">worker ${worker}<tspan class="label" dx="6">${execution === undefined ? "" : truncateChartLabel(executionText(execution), 32)}</tspan></text>`;

/** Keeps a label at either edge inside the chart. */
const anchorAt = (share: number): string => (share < 4 ? "start" : share > 96 ? "end" : "middle");

function drawLane(lane: WorkerTimelineLane, index: number, place: TimeScale, y: number): Markup {
  const colour = laneColours[index % laneColours.length] ?? "s1";
  let lastNumber = Number.NEGATIVE_INFINITY;
  // A worker's last Redis command often caused the violation, so its label takes priority over nearby labels in the
  // timeline.
  const last = lane.marks.at(-1);
  const marks = lane.marks.map(({ kind, atMs, number, command }) => {
    const hidesLast = last?.command && number !== last.number && place.share(last.atMs) - place.share(atMs) <= 6;
    // Where events are close together in the timeline, number only some of them, so that the numbers fit even on a
    // phone.
    const numbered = !hidesLast && place.share(atMs) - lastNumber > 6;
    if (numbered) lastNumber = place.share(atMs);
    return html`<use href="#shape-${shapes[kind]}" x="${place.at(atMs)}" y="${y}" data-n="${number}"/>${numbered && html`<text class="number halo" x="${place.at(atMs)}" y="${y - 10}" text-anchor="${anchorAt(place.share(atMs))}">${number}${command !== undefined && ` ${truncateChartLabel(command, 12)}`}</text>`}`;
  });
  return html`<g class="${colour}"><line class="lane" x1="0%" x2="100%" y1="${y}" y2="${y}"/>${lane.holds.map((hold) => drawHold(hold, place, y))}${marks}</g>`;
}

function drawHold(hold: TimelineLockHold, place: TimeScale, y: number): Markup {
  const { fromMs, toMs, claimEndsMs, lostAtMs } = hold;
  const open = hold.open && lostAtMs === undefined;
  const inLease = Math.min(toMs, claimEndsMs ?? toMs, lostAtMs ?? toMs);
  const isLost = inLease === lostAtMs;
  const lease =
    claimEndsMs === undefined || isLost ? "holds the lock" : `lease ${formatDuration(claimEndsMs - fromMs)}`;
  const leased = html`<rect class="hold${open && " open"}" x="${place.at(fromMs)}" y="${y - 8}" width="${place.length(fromMs, inLease)}" height="16"/>`;
  if (open) return leased;
  const named = html`${leased}${within(lease, fromMs, inLease, place, y, "on-hold")}`;
  if (inLease >= toMs) return named;
  const loss =
    isLost &&
    html`<text class="label strong halo" x="${place.at(inLease)}" y="${y + 20}" text-anchor="${place.share(inLease) < 50 ? "start" : "end"}">${place.share(inLease) < 50 ? "↑ lock lost" : "lock lost ↑"}</text>`;
  return html`${named}<rect class="hold-past" x="${place.at(inLease)}" y="${y - 7.5}" width="${place.length(inLease, toMs)}" height="15"/>${within("still working, no lock", inLease, toMs, place, y, "on-past halo")}${loss}`;
}

/** The label inside a bar, if it fits even on a phone. */
function within(
  text: string,
  fromMs: number,
  toMs: number,
  place: TimeScale,
  y: number,
  className: string,
): Markup | "" {
  const until = Math.min(toMs, place.endMs);
  const room = place.share(until) - place.share(fromMs);
  if (room < 3 + text.length * 1.95) return "";
  return html`<text class="${className}" x="${place.at((fromMs + until) / 2)}" y="${y + 4}" text-anchor="middle">${text}</text>`;
}

/** Draws a fault that affects all workers as a shaded band across the timeline, with its name above. */
function drawFault(fault: FaultSpan, place: TimeScale, labelTop: number, { top, bottom }: Band): Markup {
  return html`<rect class="f-redis window" x="${place.at(fault.fromMs)}" y="${top}" width="${place.length(fault.fromMs, fault.toMs)}" height="${bottom - top}" fill="url(#p-redis-hatch)"/>${nameOf(fault, place, labelTop + 12, "f-redis window-label")}`;
}

/** Draws a fault that hit a single worker, such as a pause, in that worker's rows of the timeline. */
function drawStop(
  fault: FaultSpan,
  lanes: readonly Pick<WorkerTimelineLane, "worker">[],
  place: TimeScale,
  y: (index: number) => number,
): Markup {
  return html`${lanes.map((lane, index) => lane.worker === fault.worker && html`<rect class="f-worker band" x="${place.at(fault.fromMs)}" y="${y(index) - 10}" width="${place.length(fault.fromMs, fault.toMs)}" height="20" fill="url(#p-worker-hatch)"/>${nameOf({ ...fault, ...inLane(fault) }, place, y(index) + 19, "f-worker window-label halo")}`)}`;
}

const workerFaults: Readonly<Record<string, string>> = {
  "worker-stop": "paused",
  "worker-kill": "killed",
  "worker-terminate": "ended",
};

/**
 * The label of a fault in a worker's timeline row. It says "by this test", so that nobody takes the fault for an
 * accident.
 */
const inLane = ({ name }: FaultSpan) => ({ name: `${workerFaults[name] ?? name} by this test`, target: "" });

/** Draws a fault's label at the start or the end of its time span, whichever has more room. */
function nameOf({ name, target, fromMs, toMs }: FaultSpan, place: TimeScale, y: number, className: string): Markup {
  const atStart = place.share(fromMs) < 50;
  return html`<text class="${className}" x="${place.at(atStart ? fromMs : toMs)}" y="${y}" text-anchor="${atStart ? "start" : "end"}">${truncateChartLabel(`${name} ${target}`.trim(), 26)}</text>`;
}

interface Band {
  top: number;
  bottom: number;
}

function drawOverlap({ fromMs, toMs }: TimelineSpan, place: TimeScale, { top, bottom }: Band, named: boolean): Markup {
  // Anchor the label on the side with enough room, because on a phone it takes half of the chart's width.
  const [anchor, at] =
    place.share(fromMs) < 45
      ? ["start", fromMs]
      : place.share(toMs) > 55
        ? ["end", toMs]
        : ["middle", (fromMs + toMs) / 2];
  return html`<rect class="overlap" x="${place.at(fromMs)}" y="${top}" width="${place.length(fromMs, toMs)}" height="${bottom - top}"/>${named && html`<text class="overlap-label" x="${place.at(Number(at))}" y="13" text-anchor="${anchor}">two holders at once: ${formatDuration(toMs - fromMs)}</text>`}`;
}

const shapes: Readonly<Record<TimelineEventMarker["kind"], string>> = {
  grant: "grant",
  release: "release",
  effect: "effect",
  lost: "cross",
  refused: "cross",
  ack: "tick",
  other: "tick",
};

/** The shapes of events. A page defines them once. The centre of a shape is at the time of its event. */
export const drawTimelineEventShapes: Markup = html`<path id="shape-grant" class="event" d="M-5 6L0 -5L5 6Z"/><path id="shape-release" class="event" d="M-5 -6L0 5L5 -6Z"/><circle id="shape-effect" class="effect" r="6"/><path id="shape-cross" class="event" d="M-5 -5L5 5M5 -5L-5 5"/><path id="shape-tick" class="event" d="M0 -5V5"/>`;

/** The legend of the timelines. It has only the shapes that these drawings use. */
export function timelineLegend({ text: drawings }: Markup): Markup {
  if (!drawings.includes('class="timeline"')) return html``;
  const entry = (shape: Markup, text: string) => {
    const [sign = ""] = /class="[^"]+"|#shape-\w+/.exec(shape.text) ?? [];
    return (
      drawings.includes(sign) &&
      html`<li><svg viewBox="0 0 26 12" class="s1" aria-hidden="true">${shape}</svg>${text}</li>`
    );
  };
  const event = (shape: string) => html`<use href="#shape-${shape}" x="13" y="6"/>`;
  return html`<ul class="legend">
${entry(html`<rect class="hold" width="26" height="12"/>`, "holds the lock")}
${entry(html`<rect class="hold-past" x="1" y="1" width="24" height="10"/>`, "still working after its lock has expired or is lost")}
${entry(html`<rect class="hold open" width="26" height="12"/>`, "holds the lock (end time not recorded)")}
${entry(event("grant"), "gets the lock")}
${entry(event("effect"), "writes")}
${entry(event("release"), "releases")}
${entry(event("cross"), "refused, or told that the lock is lost")}
${entry(html`<rect class="overlap" width="26" height="12"/>`, "two hold one lock")}
</ul>`;
}
