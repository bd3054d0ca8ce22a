// What a long lock run measured over its hours: latency, duplicates and memory.
import { lockFigures } from "../../harness/results/figures/lock.ts";
import type { LockResult, LongRunPoint, MemoryUse } from "../../harness/results/lock-schema.ts";
import { medianOf } from "../../harness/statistics/significance.ts";
import type { ReportSection } from "../document.ts";
import { type ReportTable, repeatColumn } from "../document.ts";
import { formatDuration, formatMs, formatNumber, formatPercentile } from "../format.ts";
import { type LongRunChart, type LongRunLine, longRunChart } from "../html/charts/long-run.ts";
import { html } from "../html/markup.ts";
import type { SeriesName } from "../html/style.ts";
import { lockColumnHeading, locksAndMainBaseline } from "../summary/lock-figures.ts";
import { chooseTailPercentile, TAIL_PERCENTILE_LABELS } from "./lock-metric-table.ts";

type ArmPoint = LongRunPoint["arms"][number];

/** One lock or baseline, with its figures at each point of the timeline. */
interface Course {
  label: string;
  isLock: boolean;
  points: ArmPoint[];
}

function listCourses(result: LockResult): Course[] {
  const timeline = result.parts?.timeline ?? [];
  return locksAndMainBaseline(result).map((arm) => ({
    label: lockColumnHeading(arm),
    isLock: arm.role === "lock",
    points: timeline.flatMap(({ arms }) => arms.filter(({ name }) => name === arm.name)),
  }));
}

const colourOf = (index: number): SeriesName => `s${(index % 6) + 1}` as SeriesName;

const toMegabytes = (bytes: number | undefined): number | undefined => (bytes === undefined ? undefined : bytes / 1e6);

/** A line for each lock and the baseline. */
function linesOf(courses: readonly Course[], read: (point: ArmPoint) => number | undefined): LongRunLine[] {
  const locks = courses.filter(({ isLock }) => isLock);
  return courses.map((course) => ({
    label: course.label,
    series: course.isLock ? colourOf(locks.indexOf(course)) : "s-control",
    values: course.points.map(read),
  }));
}

function latencyLines(locks: readonly Course[]): LongRunLine[] {
  // The last point may be a round that was cut short, which must not decide the percentile of all others.
  const whole = locks.flatMap(({ points }) => (points.length > 1 ? points.slice(0, -1) : points));
  const tail = chooseTailPercentile(whole.map(({ acquire }) => acquire));
  const percentiles = [
    ["p50", "p50Ms"],
    [TAIL_PERCENTILE_LABELS[tail], tail],
  ] as const;
  return locks
    .flatMap(({ label, points }) =>
      percentiles.map(([name, field]) => ({
        label: `${label} ${name}`,
        values: points.map(({ acquire }) => acquire[field] ?? undefined),
      })),
    )
    .map((line, index) => ({ ...line, series: colourOf(index) }));
}

/** The section with a long run's charts. Other runs have none. */
export function longRunSections(result: LockResult): ReportSection[] {
  const timeline = result.parts?.timeline ?? [];
  if (timeline.length === 0) return [];
  const courses = listCourses(result);
  const locks = courses.filter(({ isLock }) => isLock);
  const memoryLines = (of: readonly Course[], field: keyof MemoryUse) =>
    linesOf(of, ({ memory }) => toMegabytes(memory?.[field]));
  const charts: Omit<LongRunChart, "timesMs">[] = [
    {
      id: "long-latency",
      title: "Acquire outside pauses",
      note: "Under the run's jitter and load.",
      unit: "ms",
      lines: latencyLines(locks),
    },
    {
      id: "long-duplicates",
      title: "Duplicate jobs",
      note: "Each point counts the jobs since the point before it.",
      unit: "jobs",
      lines: linesOf(courses, ({ executed, duplicated }) => (executed > 0 ? duplicated : undefined)),
    },
    {
      id: "long-heap",
      title: "Worker heap, MB",
      note: "The largest worker's, after a garbage collection.",
      unit: "MB",
      lines: memoryLines(courses, "workerHeapBytes"),
    },
    {
      id: "long-rss",
      title: "Worker memory, MB",
      note: "The largest worker's resident memory, which includes buffers and native code.",
      unit: "MB",
      lines: memoryLines(courses, "workerRssBytes"),
    },
    {
      id: "long-redis",
      title: "Redis memory, MB",
      note: "The used_memory of the lock's servers between two rounds.",
      unit: "MB",
      lines: memoryLines(result.topology === "external" ? locks : courses, "redisBytes"),
    },
  ];
  let loadMs = 0;
  const timesMs = timeline.map((point) => (loadMs += point.loadMs));
  const picture = () => html`${charts.map((chart) => longRunChart({ ...chart, timesMs }))}`;
  return [{ id: "long-run", title: "Over the whole run", notInTerminal: true, blocks: [{ picture }] }];
}

/** A line for each lock of a long real run, with the memory after its first and last measured rounds. */
export function describeMemoryUse(result: LockResult): string[] {
  const locks = listCourses(result).filter(({ isLock }) => isLock);
  return locks.flatMap(({ label, points }) => {
    const describe = (name: string, field: keyof MemoryUse): string[] => {
      const values = points.flatMap(({ memory }) => toMegabytes(memory?.[field]) ?? []);
      return values.length < 2 ? [] : [`${name} ${formatNumber(values[0], 1)} → ${formatNumber(values.at(-1), 1)} MB`];
    };
    const uses = [...describe("worker heap", "workerHeapBytes"), ...describe("Redis", "redisBytes")];
    return uses.length === 0 ? [] : `Memory with ${label}, from start to end: ${uses.join(", ")}.`;
  });
}

/** The first and the last tenth of a run are compared, because single rounds differ by chance. */
const SHARE_AT_EACH_END = 0.1;
/** A smaller rise of the median is within what the machine alone causes. */
const LATENCY_GROWTH = { factor: 2, ms: 2 } as const;

/** A line for each lock of a long real run that says whether its latency grew. */
export function describeLatencyGrowth(result: LockResult): string[] {
  const locks = listCourses(result).filter(({ isLock }) => isLock && !result.simulated);
  return locks.flatMap(({ label, points }) => {
    const mediansMs = points.flatMap(({ acquire }) => acquire.p50Ms ?? []);
    if (mediansMs.length < 2) return [];
    const count = Math.ceil(SHARE_AT_EACH_END * mediansMs.length);
    const [startMs, endMs] = [medianOf(mediansMs.slice(0, count)), medianOf(mediansMs.slice(-count))];
    const hasGrown = endMs > Math.max(LATENCY_GROWTH.factor * startMs, startMs + LATENCY_GROWTH.ms);
    return `In the rounds, latency with ${label} ${hasGrown ? "grew" : "did not grow"}: acquire p50 outside pauses went from ${formatMs(startMs)} to ${formatMs(endMs)}.`;
  });
}

/** The rounds of a long run, from its timeline. After 240 rounds, a row covers several. */
export function timelineTable(result: LockResult): ReportTable {
  let loadMs = 0;
  const courses = listCourses(result);
  const rows = (result.parts?.timeline ?? []).flatMap((point, index) => {
    loadMs += point.loadMs;
    return courses.map(({ label, points }) => {
      const { executed, duplicated, lost, acquire } = points[index]!;
      const latencies = (["p50Ms", "p90Ms", "p99Ms"] as const).map((field) => formatPercentile(acquire, field));
      const counts = [executed, duplicated, lost].map((count) => formatNumber(count));
      return [`${label}, until ${formatDuration(loadMs)}`, ...counts, ...latencies];
    });
  });
  const { duplicates, lost } = lockFigures;
  const head = ["Lock and time", "Jobs", duplicates.label, lost.label, "Acquire outside pauses p50", "p90", "p99"];
  return { head, align: ["left", ...repeatColumn("right", head.length - 1)], rows };
}
