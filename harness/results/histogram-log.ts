import { repairHdrHistogramHeader } from "../statistics/histogram.ts";
import { allLockFigures } from "./figures/lock.ts";
import { collectLockMeasurements, type LockFigureSource, sourceOfRounds } from "./figures/lock-figure.ts";
import type { Latency, LockResult, LongRunPoint } from "./lock-schema.ts";

/**
 * HdrHistogram's log format, version 1.3. It is made from the result, which has the latencies of all steps of a sweep.
 */
export const histogramLog = {
  name: "hlog",
  summary: "The latencies of a lock run as an HdrHistogram log, for plotting tools",
  file: "latencies.hlog",
  signature: "#[Histogram log format version 1.3]\n#[StartTime: ",
  write: writeHistogramLog,
} as const;

/** An interval in the HdrHistogram log: one round or benchmark of one lock or baseline. */
interface Interval {
  /** The prefix of this interval's tags in the log. */
  name: string;
  startMs: number;
  lengthMs: number;
  latencies: Record<string, Latency | undefined>;
}

/**
 * Formats an HdrHistogram log, with a line for each round and latency metric. Values are in ns, and the maximum is in
 * ms, as the format's tools expect by default.
 */
function writeHistogramLog(result: LockResult): string {
  const startedAt = new Date(result.startedAt);
  const startSeconds = inSeconds(startedAt.getTime());
  const head = [
    "#[Histogram log format version 1.3]",
    `#[StartTime: ${startSeconds} (seconds since epoch), ${startedAt.toISOString()}]`,
    `#[BaseTime: ${startSeconds} (seconds since epoch)]`,
    '"StartTimestamp","Interval_Length","Interval_Max","Interval_Compressed_Histogram"',
  ];
  const rounds = result.parts ? listIntervalsOfLongRun(result, result.parts.timeline) : listIntervals(result);
  const lines = [...rounds, ...listBenchmarks(result, rounds)].flatMap(({ name, startMs, lengthMs, latencies }) =>
    Object.entries(latencies).flatMap(([kind, latency]) => {
      if (!latency?.count || latency.hdr === "") return [];
      // Replace commas and white space in the tag, because HdrHistogram log readers accept neither.
      const tag = `${name}/${kind}`.replace(/[\s,]+/g, "_");
      const fields = [inSeconds(startMs), inSeconds(lengthMs), (latency.maxMs ?? 0).toFixed(3)];
      return `Tag=${tag},${fields.join(",")},${repairHdrHistogramHeader(latency.hdr)}`;
    }),
  );
  return `${[...head, ...lines].join("\n")}\n`;
}

const inSeconds = (ms: number): string => (ms / 1_000).toFixed(3);

/** The latencies of the rounds, or of the benchmarks, by their tags. */
function listLatencies(from: LockFigureSource, { ofRounds }: { ofRounds: boolean }): Interval["latencies"] {
  const entries = allLockFigures.flatMap((figure): [string, Latency | undefined][] => {
    if (figure.type !== "latency" || (figure.phase === "rounds") !== ofRounds) return [];
    return [[ofRounds ? figure.name : `${figure.name} benchmark`, figure.read(from)]];
  });
  return Object.fromEntries(entries);
}

/** Lists the rounds chronologically. A sweep's steps share no clock, so their rounds are placed back to back. */
function listIntervals({ arms, plan, sweep }: LockResult): Interval[] {
  const intervals: Interval[] = [];
  for (const arm of sweep?.points ?? arms) {
    const name = "value" in arm ? `${arm.name}/${sweep?.of}=${arm.servers?.name ?? arm.value}` : arm.name;
    const lengthMs = "roundMs" in arm ? arm.roundMs : plan.roundMs;
    for (const figures of arm.rounds) {
      const last = intervals.at(-1);
      const nextMs = last ? last.startMs + last.lengthMs : 0;
      const startMs = sweep || figures.loadStartNs === undefined ? nextMs : figures.loadStartNs / 1e6;
      intervals.push({
        name,
        startMs,
        lengthMs,
        latencies: listLatencies(sourceOfRounds(figures, arm), { ofRounds: true }),
      });
    }
  }
  return intervals.sort((a, b) => a.startMs - b.startMs);
}

/** A long run keeps the acquire latency over time, and its other latencies only for the whole run. */
function listIntervalsOfLongRun({ arms }: LockResult, timeline: readonly LongRunPoint[]): Interval[] {
  let endMs = 0;
  const overTime = timeline.flatMap(({ loadMs, arms }) => {
    const startMs = endMs;
    endMs += loadMs;
    return arms.flatMap(({ name, acquire: { hdr, ...acquire } }) =>
      hdr === undefined ? [] : { name, startMs, lengthMs: loadMs, latencies: { acquire: { ...acquire, hdr } } },
    );
  });
  const overall = arms.map((arm) => {
    const latencies = listLatencies(sourceOfRounds(arm, arm), { ofRounds: true });
    if (overTime.some(({ name }) => name === arm.name)) latencies.acquire = undefined;
    return { name: arm.name, startMs: 0, lengthMs: endMs, latencies };
  });
  return [...overall, ...overTime];
}

/** A result does not record when its benchmarks began, so they are placed after the rounds. */
function listBenchmarks(result: LockResult, rounds: readonly Interval[]): Interval[] {
  const startMs = Math.max(0, ...rounds.map((round) => round.startMs + round.lengthMs));
  return result.arms.flatMap((arm) => {
    const from = collectLockMeasurements(result, arm);
    return Object.entries(listLatencies(from, { ofRounds: false })).map(([tag, latency]) => {
      const lengthMs = (1_000 * (latency?.count ?? 0)) / (from.latency?.perSecond ?? 1);
      return { name: arm.name, startMs, lengthMs, latencies: { [tag]: latency } };
    });
  });
}
