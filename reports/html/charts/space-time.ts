import { elideCommonPrefix } from "../../../harness/results/common-start.ts";
import type { ConvergeFailure, ConvergeStep } from "../../../harness/results/converge-schema.ts";
import { sum } from "../../../harness/statistics/sums.ts";
import {
  changesOfStep,
  clockLabel,
  collapseRepeatedSteps,
  type DisplayedScheduleStep,
  describeFinalStateFailure,
  formatReplicaValue,
  listMessageArrows,
  type MessageArrow,
} from "../../summary/converge.ts";
import { html, type Markup, sanitizeName, truncateChartLabel } from "../markup.ts";

const maxDrawnSteps = 60;
const maxChanges = 2;
/**
 * A row has room for three lines of text. Each further line adds to its height, as the classes `lines-N` of the style
 * do.
 */
const rowHeight = 62;
const lineHeight = 18;
const MESSAGE_LINE_LENGTH = 70;
const MAX_MESSAGE_LENGTH = 3 * MESSAGE_LINE_LENGTH - 10;
const LONGEST_LANE_NAME = 14;
/** The vertical offset, in px, from the top of a diagram row to the middle of its first line of text. */
const rowMiddle = 14;
const headHeight = 26;
const regionColours = ["s1", "s-control", "s2", "s3", "s4", "s5", "s6"] as const;

interface Layout {
  x(region: number): number;
  y(row: number): number;
}

/**
 * Draws a counterexample as a space-time diagram, with regions as vertical lines and messages as arrows. Each step is
 * labelled with its changes. Regions and events without any effect are omitted.
 */
export function drawSpaceTime(failure: ConvergeFailure, regionIds: readonly string[]): Markup {
  const rows = collapseRepeatedSteps(failure)
    .filter(({ step, index }) => index === failure.failedAt || !step.text.startsWith("nothing to do"))
    .slice(0, maxDrawnSteps);
  const regions = touchedRegions(rows, failure.region);
  const atEnd = failure.failedAt >= failure.steps.length;
  const count = rows.length + (atEnd ? 1 : 0);
  const nameOf = (region: number) => truncateChartLabel(regionIds[region] ?? String(region), LONGEST_LANE_NAME);
  // Make each region's column wide enough for its name, at about 7 px per character.
  const laneWidth = Math.max(50, ...regions.map((region) => 8 + 7 * nameOf(region).length));
  const topOf = (row: number) =>
    headHeight + row * rowHeight + lineHeight * sum(rows.slice(0, row), (one) => countLines(failure, one) - 3);
  const layout: Layout = {
    x: (region) => 1 + (regions.indexOf(region) + 0.5) * laneWidth,
    y: (row) => topOf(row) + rowMiddle,
  };
  const [width, height] = [2 + regions.length * laneWidth, topOf(count)];
  const lanes = regions.map(
    (region) =>
      html`<g class="${colour(region)}"><line class="region-line" x1="${layout.x(region)}" x2="${layout.x(region)}" y1="${headHeight - 6}" y2="${height}"/><text class="label strong on" x="${layout.x(region)}" y="12" text-anchor="middle">${nameOf(region)}</text></g>`,
  );
  const rowOf = new Map(rows.map(({ index }, row) => [index, row]));
  const arrows = listMessageArrows(failure).map((arrow) => drawArrow(arrow, layout, rowOf));
  const marks = rows.map(({ step, index }, row) => drawMark(step, layout, row, index === failure.failedAt));
  const end =
    atEnd && regions.map((region) => faultMark(layout.x(region), layout.y(rows.length), region !== failure.region));
  const items = rows.map((row, place) => stepItem(failure, row, place + 1));
  const last =
    atEnd && html`<li class="faulty">${expectation(failure, describeFinalStateFailure(failure, regionIds))}</li>`;
  const left = failure.steps.length - (rows.at(-1)?.index ?? 0) - 1;
  return html`<div class="steps"><svg width="${width}" height="${height}" role="img" aria-label="Space-time diagram of the steps">${lanes}${arrows}${marks}${end}</svg><ol>${items}${last}</ol></div>${rows.length === maxDrawnSteps && left > 0 && html`<p class="small quiet">${left} more steps are in the result file.</p>`}`;
}

function touchedRegions(rows: readonly DisplayedScheduleStep[], failed: number): number[] {
  const touched = rows.flatMap(({ step: { region, peer, sent = [], received } }) => [
    region,
    ...(peer === undefined ? [] : [peer]),
    ...[...sent, ...(received === undefined ? [] : [received])].flatMap(({ from, to }) => [from, to]),
  ]);
  return [...new Set([...touched, failed])].sort((a, b) => a - b);
}

/** A step's message. One that is too long is cut around the field or the value that the step changed. */
function showMessage(failure: ConvergeFailure, { step, index }: DisplayedScheduleStep): string | undefined {
  const { content, brief = content } = step;
  const message = content !== undefined && content.length <= MAX_MESSAGE_LENGTH ? content : brief;
  if (message === undefined || message.length <= MAX_MESSAGE_LENGTH) return message;
  const sought = changesOfStep(failure, index).flatMap(({ place, after }) => [
    formatReplicaValue(after),
    place.split(".").at(-1)!,
  ]);
  const at = sought.map((text) => message.indexOf(text)).find((place) => place > 0) ?? 0;
  const from = Math.max(0, Math.min(at - MESSAGE_LINE_LENGTH, message.length - MAX_MESSAGE_LENGTH));
  const to = from + MAX_MESSAGE_LENGTH;
  return `${from > 0 ? "…" : ""}${message.slice(from, to)}${to < message.length ? "…" : ""}`;
}

function countLines(failure: ConvergeFailure, row: DisplayedScheduleStep): number {
  const changes = Math.min(maxChanges, changesOfStep(failure, row.index).length);
  return Math.max(3, 1 + changes + Math.ceil((showMessage(failure, row)?.length ?? 0) / MESSAGE_LINE_LENGTH));
}

function stepItem(failure: ConvergeFailure, row: DisplayedScheduleStep, number: number): Markup {
  const { step, index } = row;
  const clock = clockLabel(step);
  const refused =
    step.refused !== undefined && html` <span class="quiet">refused: ${sanitizeName(step.refused)}</span>`;
  const text = html`<span class="n">${number}</span> ${sanitizeName(step.text, 160)}${clock !== "" && html` <span class="quiet">${clock}</span>`}${refused}`;
  // A message's raw content comes last, so that it does not push the changed values out of a row.
  const message = showMessage(failure, row);
  const content = message !== undefined && html`<br><code class="quiet">${message}</code>`;
  const lines = countLines(failure, row);
  if (index === failure.failedAt)
    return html`<li class="faulty" data-n="${number}">${expectation(failure, text)}${content}</li>`;
  const changes = changesOfStep(failure, index).slice(0, maxChanges);
  return html`<li${lines > 3 && html` class="lines-${lines}"`} data-n="${number}">${text}${changes.map(({ place, before, after }) => html`<br><code class="change">${sanitizeName(place === "" ? "value" : place, 40)}: ${before !== undefined && html`<del>${formatReplicaValue(before)}</del> → `}<ins>${formatReplicaValue(after)}</ins></code>`)}${content}</li>`;
}

function expectation(failure: ConvergeFailure, text: Markup | string): Markup {
  const [expected, actual] = elideCommonPrefix(failure.expected, failure.actual, 200);
  return html`${text}<br><code class="change"><span class="good">expected: ${sanitizeName(expected, 200)}</span><br><span class="bad">shown: ${sanitizeName(actual, 200)}</span></code>`;
}

function drawMark(step: ConvergeStep, { x, y }: Layout, row: number, faulty: boolean): Markup {
  const [px, py] = [x(step.region), y(row)];
  const link =
    step.peer !== undefined &&
    html`<line class="link-${step.kind === "heal" ? "healed" : "cut"}" x1="${px}" x2="${x(step.peer)}" y1="${py}" y2="${py}"/>`;
  const shape = faulty ? faultMark(px, py) : html`<g class="${colour(step.region)}">${shapeOf(step.kind, px, py)}</g>`;
  return html`<g data-n="${row + 1}">${link}${shape}</g>`;
}

const faultMark = (x: number, y: number, isCorrect = false): Markup =>
  isCorrect
    ? html`<circle class="ring" cx="${x}" cy="${y}" r="5"/>`
    : html`<circle class="faulty-ring" cx="${x}" cy="${y}" r="10"/><path class="faulty-cross" d="M${x - 4} ${y - 4}l8 8M${x + 4} ${y - 4}l-8 8"/>`;

/**
 * Draws a step's marker in the diagram: a dot for an operation, a ring for a message, and a square for anything else,
 * such as a crash.
 */
function shapeOf(kind: string, x: number, y: number): Markup {
  if (kind === "lose") return html``;
  if (kind === "operation") return html`<circle class="dot" cx="${x}" cy="${y}" r="6"/>`;
  if (/^(send|deliver|again|forward|exchange)$/.test(kind))
    return html`<circle class="ring" cx="${x}" cy="${y}" r="5"/>`;
  return html`<rect class="ring" x="${x - 5}" y="${y - 5}" width="10" height="10" rx="1.5"/>`;
}

function drawArrow({ from, to, target }: MessageArrow, { x, y }: Layout, rowOf: ReadonlyMap<number, number>): Markup {
  const [start, stop] = [rowOf.get(from.step), to && rowOf.get(to.step)];
  if (start === undefined || (to !== undefined && stop === undefined)) return html``;
  const [x1, y1] = [x(from.region), y(start)];
  const end =
    to === undefined || stop === undefined ? { x: (x1 + x(target)) / 2, y: y1 + 16 } : { x: x(to.region), y: y(stop) };
  const length = Math.hypot(end.x - x1, end.y - y1);
  if (length < 1) return html``;
  const [ux, uy] = [(end.x - x1) / length, (end.y - y1) / length];
  const lost = to?.lost === true;
  const gap = to === undefined ? 0 : lost ? length * 0.3 : 8;
  const [x2, y2] = [end.x - ux * gap, end.y - uy * gap];
  const head = lost
    ? html`<path class="message-lost" d="M${x2 - 5} ${y2 - 5}l10 10M${x2 + 5} ${y2 - 5}l-10 10"/>`
    : to !== undefined &&
      html`<path class="message-head" d="M${x2} ${y2}l${-8 * ux + 4 * uy} ${-8 * uy - 4 * ux}l${-8 * uy} ${8 * ux}Z"/>`;
  return html`<path class="message${(lost || to === undefined) && " open"}" d="M${x1 + ux * 6} ${y1 + uy * 6}L${x2} ${y2}"/>${head}`;
}

function colour(region: number): string {
  return regionColours[region % regionColours.length] ?? "s1";
}
