import { line } from "d3-shape";
import type { ArmResult, FaultRecord, JobCounts, SeriesPoint } from "../../../harness/results/lock-schema.ts";
import { medianOfSamples } from "../../../harness/statistics/rank-sample.ts";
import {
  formatDuration,
  formatFaultTargets,
  formatMs,
  formatNumber,
  MISSING_VALUE_DASH,
  plural,
} from "../../format.ts";
import { html, type Markup, sanitizeName, truncateChartLabel, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import {
  areaSwatch,
  chartDataTable,
  countAxisScale,
  faultFillStyle,
  type LegendEntry,
  latencyScale,
  legendList,
  lineSwatch,
  type ValueScale,
} from "./figure.ts";
import { type TimeScale, timeScale } from "./timeline.ts";

/** The time-series data that the chart needs from a lock, a no-lock baseline or a user's program. */
type Timed = Pick<ArmResult, "name" | "series" | "seriesStepMs" | "role" | "acquires"> & {
  jobs: Pick<JobCounts, "offered" | "duplicated">;
};

export interface LockChartSeries<Arm extends Timed = Timed> {
  arm: Arm;
  series: SeriesName;
  label: string;
}

const steps = 60;
const lockHeight = 120;
const controlHeight = 44;
const rateHeight = 70;
const bandHeight = 7;
/** The maximum number of fault kinds that get their own row and legend entry in the run's time chart. */
const maxKinds = 8;

/**
 * A whole run on one time axis. Every acquire is a dot. A red mark shows where a second run of a job began. Below are
 * the jobs done in each second, and each kind of fault has its own row below its lock or baseline, so that faults never
 * cover each other. It zooms like the timeline of a finding.
 */
export function drawRunTimeChart(
  arms: readonly LockChartSeries[],
  faults: readonly FaultRecord[],
  loadMs: number,
): Markup {
  if (arms.every(({ arm }) => arm.series.length === 0)) return html``;
  // All panels share the rows of one table, so they need the same intervals.
  const stepMs = Math.max(...arms.map(({ arm }) => chooseStepMs(arm, steps)));
  const binned = arms.map(({ arm }) => binTimeSeries(arm, stepMs));
  const time = runTime(binned, loadMs);
  const values = arms.flatMap(({ arm }) => dotsOf(arm).flatMap(({ points }) => points.map(([, , tookMs]) => tookMs)));
  const kinds = [...new Set(faults.map(({ name }) => name))].slice(0, maxKinds);
  let top = 0;
  const panels = arms.map((timed) => {
    const height = dotsOf(timed.arm).length > 0 ? lockHeight : controlHeight;
    const panel = { top: top + 20, bottom: top + height - 6 };
    top += height + kinds.length * (bandHeight + 1) + 4;
    const bands = faults
      .filter((fault) => fault.arm === timed.arm.name && kinds.includes(fault.name))
      .map((fault) => drawBand(fault, time, panel.bottom + 3 + kinds.indexOf(fault.name) * (bandHeight + 1)));
    return drawArm(timed, bands, time, panel, values);
  });
  const rates = drawRates(arms, binned, time, { top: top + 20, bottom: top + rateHeight });
  const bottom = top + rateHeight;
  const width = 97 / time.rounds.length;
  const ticks = time.rounds.map((round, index) =>
    width > 18 || index % Math.ceil(18 / width) === 0
      ? html`<text class="tick" x="${time.place.at(index * time.roundMs)}" y="${bottom + 15}">${time.rounds.length > 1 ? `round ${round}` : "0 s"}</text>`
      : "",
  );
  const isDrawn = (wanted: Outcome) => arms.some(({ arm }) => dotsOf(arm).some(({ outcome }) => outcome === wanted));
  const hasRounds = time.rounds.length > 1;
  const legend: LegendEntry[] = [
    ...arms.map(({ label, series }) => ({ label: truncateChartLabel(label, 34), swatch: lineSwatch(series) })),
    ...arms
      .filter(({ arm }) => dotsOf(arm).length > 0)
      .map(({ label, series }) => ({
        label: `granted by ${truncateChartLabel(label, 34)}, after this long (log scale)`,
        swatch: dot("granted", series),
      })),
    ...(["refused", "failed"] as const).filter(isDrawn).map((outcome) => ({ label: outcome, swatch: dot(outcome) })),
    { label: "a job began to run a second time", swatch: dot("again") },
    ...faultLegend(faults),
  ];
  return html`<figure>${legendList(legend)}<div class="timeline" data-end="${time.place.endMs}"${hasRounds && html` data-round="${time.roundMs}" data-rounds="${time.rounds.join(" ")}"`}><svg height="${bottom + (hasRounds ? 36 : 20)}" role="img" aria-label="The run over time: acquires, jobs that ran twice, throughput and faults"><g class="ticks" data-top="0" data-bottom="${bottom}">${ticks}</g><g class="moves">${panels.map(({ moving }) => moving)}${rates.moving}</g>${panels.map(({ fixed }) => fixed)}${rates.fixed}</svg></div>${chartDataTable("over-time", "The run over time", tableOf(arms, binned, time))}</figure>`;
}

interface RunTime {
  rounds: readonly number[];
  /** The length of the longest round, from the start of its load until its last job was done. */
  roundMs: number;
  place: TimeScale;
  /** Converts a time within a round to the chart's time axis, on which the rounds are placed end to end. */
  at(round: number, ms: number): number;
  stepMs: number;
  /** The start of each interval that the chart's table has a row for. */
  intervals: readonly Pick<SeriesPoint, "round" | "atMs">[];
}

function runTime(binned: readonly Binned[], loadMs: number): RunTime {
  const points = binned.flatMap(({ points: all }) => all);
  const rounds = [...new Set(points.map(({ round }) => round))].sort((a, b) => a - b);
  const stepMs = binned[0]?.stepMs ?? 0;
  const last = points.reduce((latest, { atMs }) => Math.max(latest, atMs), 0) + stepMs;
  const intervals = [...new Map(points.map((point) => [`${point.round}:${point.atMs}`, point])).values()];
  const roundMs = Math.max(loadMs, last);
  return {
    rounds,
    roundMs,
    stepMs,
    intervals: intervals.sort((a, b) => a.round - b.round || a.atMs - b.atMs),
    place: timeScale(rounds.length * roundMs),
    at: (round, ms) => rounds.indexOf(round) * roundMs + Math.min(roundMs, Math.max(0, ms)),
  };
}

interface Panel {
  top: number;
  bottom: number;
}

/**
 * A chart panel's SVG layers: `moving` is transformed by zooming, while `fixed` holds the labels and the value axis.
 */
interface Drawn {
  moving: Markup;
  fixed: Markup;
}

function drawArm(
  { arm, label, series }: LockChartSeries,
  bands: readonly Markup[],
  time: RunTime,
  panel: Panel,
  values: readonly number[],
): Drawn {
  const { top, bottom } = panel;
  const scale = latencyScale(values, { ...panel, left: 0, right: 0 });
  const dots = dotsOf(arm).map(({ outcome, points }) => {
    const length = { granted: 0, refused: 5, failed: 9 }[outcome];
    const marks = points.map(
      ([round, ms, tookMs]) => `M${x(time, round, ms)} ${Math.round(scale.at(tookMs)) - top}v${length}`,
    );
    return html`<path class="call ${outcome}" d="${validatedSvgPathData(marks.join(""))}"/>`;
  });
  const again = arm.series.flatMap((point) => drawDuplicates(point, arm.seriesStepMs, time, bottom));
  const twice = arm.jobs.duplicated;
  const said = arm.jobs.offered === 0 ? "" : twice === 0 ? "no duplicates" : plural(twice, "duplicate");
  return {
    moving: html`${bands}${stretched(panel, html`<g class="${series}">${dots}</g>`)}${again}`,
    fixed: html`${dots.length > 0 && valueLines(scale)}<line class="axis" x1="0" x2="100%" y1="${bottom}" y2="${bottom}"/><text class="label strong halo" x="0" y="${top - 6}">${truncateChartLabel(label, 34)}<tspan class="label" dx="8">${said}</tspan></text>`,
  };
}

/**
 * Marks when each second run began, and links the mark to its interval's row. A result without those times gets one
 * mark.
 */
function drawDuplicates(point: SeriesPoint, seriesStepMs: number, time: RunTime, bottom: number): Markup[] {
  if (point.duplicates === 0) return [];
  const row = time.intervals.findLastIndex(({ round, atMs }) => round === point.round && atMs <= point.atMs);
  return (point.duplicatesAtMs ?? [point.atMs + seriesStepMs / 2]).map((ms) => {
    const at = time.place.at(time.at(point.round, ms));
    return html`<line class="call again" x1="${at}" x2="${at}" y1="${bottom}" y2="${bottom - 14}" data-n="${row + 1}"/>`;
  });
}

/** Plots completed jobs per second, with one line for each lock or baseline. */
function drawRates(arms: readonly LockChartSeries[], binned: readonly Binned[], time: RunTime, panel: Panel): Drawn {
  const perSecond = (value: number, index: number) => (value * 1000) / (binned[index]?.stepMs ?? 1000);
  const highest = Math.max(
    ...binned.flatMap(({ points }, index) => points.map(({ achieved }) => perSecond(achieved, index))),
  );
  if (highest <= 0) return { moving: html``, fixed: html`` };
  const scale = countAxisScale(highest, { ...panel, left: 0, right: 0 }, 2);
  const lines = arms.flatMap(({ series }, index) =>
    time.rounds.map((round) => {
      const path = line<SeriesPoint>(
        (point) => x(time, round, point.atMs + (binned[index]?.stepMs ?? 0) / 2),
        (point) => scale.at(perSecond(point.achieved, index)) - panel.top,
      ).digits(0);
      const own = binned[index]?.points.filter((point) => point.round === round) ?? [];
      return html`<path class="line ${series}" d="${validatedSvgPathData(path(own))}"/>`;
    }),
  );
  return {
    moving: stretched(panel, lines),
    fixed: html`${valueLines(scale)}<text class="label strong halo" x="0" y="${panel.top - 6}">Jobs done each second</text>`,
  };
}

/** An SVG, 10,000 units wide, that stretches with the window while its strokes and dots keep their size. */
const stretched = ({ top, bottom }: Panel, content: Markup | readonly Markup[]): Markup =>
  html`<svg class="stretched" y="${top}" width="100%" height="${bottom - top}" viewBox="0 0 10000 ${bottom - top}" preserveAspectRatio="none">${content}</svg>`;

const x = ({ place, at }: RunTime, round: number, ms: number): number => Math.round(place.share(at(round, ms)) * 100);

const valueLines = (scale: ValueScale): Markup[] =>
  scale.ticks.map(({ value, label }) => {
    const y = scale.at(value);
    return html`<line class="grid" x1="0" x2="100%" y1="${y}" y2="${y}"/><text class="tick halo" x="100%" y="${y + 4}" text-anchor="end">${label}</text>`;
  });

type Outcome = keyof NonNullable<ArmResult["acquires"]>;

function dotsOf({ acquires }: Timed): { outcome: Outcome; points: readonly [number, number, number][] }[] {
  if (acquires === undefined) return [];
  return (["granted", "refused", "failed"] as const)
    .map((outcome) => ({ outcome, points: acquires[outcome] }))
    .filter(({ points }) => points.length > 0);
}

const dot = (className: Outcome | "again", series: SeriesName = "s1"): Markup =>
  html`<svg viewBox="0 0 26 12" class="${series}" aria-hidden="true"><path class="call ${className}" d="M13 ${className === "granted" ? "6v0" : "1v9"}"/></svg>`;

function drawBand(fault: FaultRecord, time: RunTime, y: number): Markup {
  const { injectedAtMs, healedAtMs, round, look } = fault;
  if (injectedAtMs === null || !time.rounds.includes(round)) return html``;
  const { className, fill } = faultFillStyle(look);
  const [from, to] = [time.at(round, injectedAtMs), time.at(round, healedAtMs ?? injectedAtMs)];
  const until = healedAtMs === null ? "" : ` to ${formatDuration(healedAtMs)}`;
  const note = `${sanitizeName(fault.name)} on ${formatFaultTargets(sanitizeName(fault.target, 2000))}: round ${round}, ${formatDuration(injectedAtMs)}${until}`;
  return html`<rect class="${className} band" x="${time.place.at(from)}" y="${y}" width="${time.place.length(from, to)}" height="${bandHeight}" fill="${fill}" data-note="${note}"/>`;
}

function faultLegend(faults: readonly FaultRecord[]): LegendEntry[] {
  const kinds = new Map<string, { fault: FaultRecord; targets: Set<string> }>();
  for (const fault of faults) {
    const known = kinds.get(fault.name) ?? { fault, targets: new Set() };
    kinds.set(fault.name, known);
    known.targets.add(formatFaultTargets(sanitizeName(fault.target, 2000)));
  }
  const entries = [...kinds.values()].map(({ fault, targets }) => {
    const { className, fill } = faultFillStyle(fault.look);
    const where =
      targets.size > 4 ? `${targets.size} targets` : [...targets].map((target) => sanitizeName(target, 40)).join(", ");
    return { label: `${sanitizeName(fault.name, 40)} on ${where}`, swatch: areaSwatch(`${className} band`, fill) };
  });
  const left = entries.length - maxKinds;
  if (left <= 0) return entries;
  return [...entries.slice(0, maxKinds), { label: `${left} more kinds of faults are not drawn`, swatch: html`` }];
}

/** The chart's data table, with a row per time step. The page's script uses the rows for navigation. */
function tableOf(arms: readonly LockChartSeries[], binned: readonly Binned[], time: RunTime) {
  const found = binned.map(({ points }) => new Map(points.map((point) => [`${point.round}:${point.atMs}`, point])));
  const heads = arms.flatMap(({ arm, label }) => [
    `${label}: done`,
    "ran twice",
    ...(arm.role === "lock" ? ["acquire p50", "slowest"] : []),
  ]);
  const rows = time.intervals.map(({ round, atMs }) => ({
    // The pointer selects the row with the nearest time. From the middles, that is the interval under the pointer.
    ms: time.at(round, atMs + time.stepMs / 2),
    cells: [
      `round ${round}, ${formatDuration(atMs)} to ${formatDuration(atMs + time.stepMs)}`,
      ...arms.flatMap(({ arm }, index) => {
        const point = found[index]?.get(`${round}:${atMs}`);
        const acquire = [formatMs(point?.acquireP50Ms), formatMs(point?.acquireMaxMs)];
        const jobs =
          point === undefined
            ? [MISSING_VALUE_DASH, MISSING_VALUE_DASH]
            : [formatNumber(point.achieved), formatNumber(point.duplicates)];
        return [...jobs, ...(arm.role === "lock" ? acquire : [])];
      }),
    ],
  }));
  return { head: ["Time", ...heads], rows: rows.map(({ cells }) => cells), atMs: rows.map(({ ms }) => ms) };
}

interface Binned {
  points: SeriesPoint[];
  stepMs: number;
}

type TimeSeries = Pick<ArmResult, "series" | "seriesStepMs">;

/** The length of a step that gives at most `most` steps over all rounds. */
export function chooseStepMs(arm: TimeSeries, most: number): number {
  const rounds = new Set(arm.series.map(({ round }) => round)).size;
  const lastMs = arm.series.reduce((latest, { atMs }) => Math.max(latest, atMs), 0) + arm.seriesStepMs;
  const perRound = Math.max(1, Math.floor(most / Math.max(1, rounds)));
  const factor = Math.max(1, Math.ceil(lastMs / arm.seriesStepMs / perRound));
  return niceFactor(factor) * arm.seriesStepMs;
}

/**
 * When several steps become one, their counts are added. The step has the median of all their calls, and the highest of
 * the other quantiles, so that nothing looks better than it was.
 */
export function binTimeSeries(arm: TimeSeries, stepMs: number): Binned {
  const groups = Map.groupBy(arm.series, ({ round, atMs }) => `${round}:${Math.floor(atMs / stepMs)}`);
  return { points: [...groups.values()].map((group) => merge(group, stepMs)), stepMs };
}

function merge(group: readonly SeriesPoint[], stepMs: number): SeriesPoint {
  const [first] = group;
  if (first === undefined) throw new Error("Cannot merge an empty group of chart points.");
  const total = (pick: (point: SeriesPoint) => number) => group.reduce((sum, point) => sum + pick(point), 0);
  const highest = (pick: (point: SeriesPoint) => number | null): number | null => {
    const known = group.flatMap((point) => pick(point) ?? []);
    return known.length === 0 ? null : Math.max(...known);
  };
  return {
    atMs: Math.floor(first.atMs / stepMs) * stepMs,
    round: first.round,
    offered: total(({ offered }) => offered),
    achieved: total(({ achieved }) => achieved),
    duplicates: total(({ duplicates }) => duplicates),
    acquireP50Ms: mergeMedians(group),
    acquireP90Ms: highest(({ acquireP90Ms }) => acquireP90Ms),
    acquireP99Ms: highest(({ acquireP99Ms }) => acquireP99Ms),
    acquireMaxMs: highest(({ acquireMaxMs }) => acquireMaxMs),
  };
}

/** Null if a result has no samples, because the median of several steps does not follow from their medians. */
function mergeMedians(group: readonly SeriesPoint[]): number | null {
  const withCalls = group.filter(({ acquireP50Ms }) => acquireP50Ms !== null);
  if (withCalls.length === 1) return withCalls[0]!.acquireP50Ms;
  return medianOfSamples(withCalls.flatMap(({ acquireSample }) => acquireSample ?? []));
}

/** Rounds a factor up to the next of 1, 2, 5, 10, 20, 50 and so on. */
function niceFactor(factor: number): number {
  for (let power = 1; ; power *= 10) {
    for (const step of [1, 2, 5]) if (step * power >= factor) return step * power;
  }
}
