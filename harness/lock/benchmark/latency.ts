import type { PlannedFault } from "../../contracts/fault.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { SystemUnderTest } from "../../faults/fault.ts";
import type { Latency, LatencyBenchmark } from "../../results/lock-schema.ts";
import { mergeLatencies, summariseLatencies } from "../../statistics/histogram.ts";
import { sorted } from "../../statistics/quantiles.ts";
import { sumFields } from "../../statistics/sums.ts";
import { summariseCpu } from "./cpu-time.ts";
import { findUnrecoveredFailure } from "./failures.ts";
import type { BenchmarkPhase } from "./phase.ts";
import {
  countLockCyclesHitByStalls,
  countRequestsDueInStalls,
  dropSamplesNearStalls,
  recordStallsDuring,
} from "./stalls.ts";
import type { LockCallSchedule, TimedLockCycle } from "./time-calls.ts";

/**
 * The latency benchmark's acquire rate: high enough for a p99 within seconds, and low enough that calls do not queue on
 * two cores.
 */
const CALLS_PER_SECOND = 300;
/**
 * How many pairs of plain PINGs are timed per second, as a baseline for lock latency. It equals one worker's acquire
 * rate in a run with four workers.
 */
const PINGS_PER_SECOND = CALLS_PER_SECOND / 4;
/** A lock that completes fewer calls than this share of `CALLS_PER_SECOND` is overloaded. */
const SUSTAINED_SHARE = 0.9;
/**
 * An overloaded lock is measured at this share of its capacity. Otherwise its latency would be that of the benchmark's
 * own backlog.
 */
const CAPACITY_SHARE = 0.5;
const WARM_UP_MS = 1_000;
/**
 * How long V8 gets after the warm-up to finish background compilation, and to optimize the code that waits for timers.
 */
const SETTLE_MS = 2_000;
const BLOCK_MS = 1_250;
/** How long the measurement may take for each sample that it needs. */
export const MAX_MS_PER_SAMPLE = 12.5;
/** The minimum sample count for a p99. The measurement ends once it has enough samples outside machine stalls. */
const P99_SAMPLES = 1_000;
/**
 * For a lock too slow to reach `P99_SAMPLES`, samples taken during machine stalls are dropped only if this fraction of
 * all samples remains.
 */
const MOSTLY_UNDISTURBED = 0.75;
const SLICES = 8;
/** How long requests are sent before the Redis pause, and again after it. */
const AROUND_PAUSE_MS = 250;
/** The pause is repeated until a limit has its samples. The default pause gives a p99.9 after 14. */
const MAX_PAUSES = 40;

type MeasuredLatency = Omit<LatencyBenchmark, "arm">;

export interface LatencyBenchmarkConditions extends Pick<LockCallSchedule, "serverPids"> {
  /** The faults of a round. The benchmark uses their jitter and their Redis pause. */
  faults: readonly PlannedFault[];
  roundMs: number;
  workerCount: number;
  /** True in the later benchmarks of a long run. They include the pause only if a limit needs it. */
  isRepeat: boolean;
  /** How many samples the user's limits need of each phase. */
  neededSamples: Record<"latency" | "pause", number>;
  /**
   * True if the user supplied the Redis servers. They are never put under full load, and a partition replaces the Redis
   * pause.
   */
  isExternal: boolean;
  /**
   * Times the plain PINGs that lock latency is compared with. They run in a separate process, so that the lock cannot
   * slow them down.
   */
  timePings(schedule: LockCallSchedule): Promise<TimedLockCycle[]>;
}

/** The timed acquire-release cycles of one measurement period, and the plain PINGs that they are compared with. */
interface Block {
  cycles: TimedLockCycle[];
  pings: TimedLockCycle[];
}

/** Measures acquire and release under the run's network jitter, and then acquire across one Redis pause. */
export async function measureLatency(
  phase: BenchmarkPhase,
  conditions: LatencyBenchmarkConditions,
  system: SystemUnderTest,
): Promise<MeasuredLatency> {
  const { faults, roundMs, workerCount, neededSamples, isRepeat, isExternal, serverPids, timePings } = conditions;
  const { workers, scale, nowNs, nextStartNs, signal } = phase;

  async function send(forMs: number, perSecond: number, catchUpMs = 0): Promise<TimedLockCycle[]> {
    const startNs = nextStartNs();
    const schedule = { startNs, endNs: startNs + forMs * 1e6, gapNs: 1e9 / perSecond, catchUpNs: catchUpMs * 1e6 };
    return (await workers.timeCalls({ ...schedule, serverPids })).sort((a, b) => a.dueNs - b.dueNs);
  }

  async function sendWithPings(forMs: number, perSecond: number): Promise<Block> {
    // Offset the PINGs by half the gap between two lock calls, so that they do not compete with a worker for a
    // processor.
    const startNs = nextStartNs() + 0.5e9 / CALLS_PER_SECOND;
    const gapNs = Number.isFinite(perSecond) ? 1e9 / PINGS_PER_SECOND : 0;
    const [cycles, pings] = await Promise.all([
      send(forMs, perSecond),
      timePings({ startNs, endNs: startNs + forMs * 1e6, gapNs, catchUpNs: 0, serverPids }),
    ]);
    return { cycles, pings };
  }

  const jitter = selectPermanentJitterFaults(faults, roundMs);
  const measured = await underFaults({ faults: jitter, system, signal }, async () => {
    const { cycles: warmUp } = await sendWithPings(
      WARM_UP_MS * Math.max(scale, 0.5),
      isExternal || isRepeat ? CALLS_PER_SECOND : Number.POSITIVE_INFINITY,
    );
    const { cycles: settling } = await sendWithPings(SETTLE_MS * scale, CALLS_PER_SECOND);
    const perSecond = chooseCallsPerSecond([warmUp, settling]);
    const { all, summary } = await collectSamples(phase, Math.max(P99_SAMPLES, neededSamples.latency), () =>
      sendWithPings(BLOCK_MS, perSecond),
    );
    const lastingFailure = await findUnrecoveredFailure(
      [...warmUp, ...settling, ...all],
      () => send(BLOCK_MS, workerCount),
      nowNs,
    );
    return { ...summary, lastingFailure, audit: await phase.finishAudit?.() };
  });

  async function measurePause(): Promise<Pick<MeasuredLatency, "underPause" | "stalledCalls">> {
    const pause = faults.find(({ name }) => name === "redis-pause" || (isExternal && name === "partition"));
    if (pause?.forMs === undefined || (isRepeat && neededSamples.pause === 0)) return {};
    const { perSecond, stalledCalls } = measured;
    const phaseMs = pause.forMs + 2 * AROUND_PAUSE_MS;
    const withPause: PlannedFault[] = [...jitter, { ...pause, trigger: { kind: "at", atMs: AROUND_PAUSE_MS } }];
    const requestsPerPause = Math.max(1, Math.floor((phaseMs * perSecond) / 1_000));
    const pauses: (ReturnType<typeof summariseLatencyFromDueTime> & Record<"stalledErrors" | "stalledOpen", number>)[] =
      [];
    do {
      const [cycles, stalls] = await underFaults({ faults: withPause, system, signal }, () =>
        recordStallsDuring(nowNs, () => send(phaseMs, perSecond, phaseMs)),
      );
      const calls = summariseLatencyFromDueTime(cycles, requestsPerPause, phaseMs);
      const notGranted = cycles.filter(({ acquireNs }) => acquireNs === undefined);
      pauses.push({
        ...calls,
        stalledErrors: countLockCyclesHitByStalls(notGranted, stalls),
        stalledOpen: Math.min(calls.unfinished, countRequestsDueInStalls(stalls, perSecond)),
      });
    } while (pauses.length * requestsPerPause < neededSamples.pause && pauses.length < MAX_PAUSES);
    const acquire = mergeLatencies(pauses.map((one) => one.acquire));
    const { stalledErrors, stalledOpen } = sumFields(pauses, "stalledErrors", "stalledOpen");
    const failed = sumFields(pauses, "errors", "unfinished");
    return {
      underPause: { pauseMs: pause.forMs, phaseMs, acquire, requests: acquire.count, ...failed },
      stalledCalls: stalledCalls && { ...stalledCalls, errors: stalledErrors, unfinished: stalledOpen },
    };
  }

  if (measured.acquire.count === 0 || measured.lastingFailure) return measured;
  return { ...measured, ...(await measurePause()) };
}

/** Chooses the benchmark's request rate from the highest rate that the lock sustained in the warm-up phases. */
export function chooseCallsPerSecond(phases: readonly (readonly TimedLockCycle[])[]): number {
  const capacity = Math.max(...phases.map(answersPerSecond));
  return capacity === 0 || capacity >= SUSTAINED_SHARE * CALLS_PER_SECOND
    ? CALLS_PER_SECOND
    : CAPACITY_SHARE * capacity;
}

function answersPerSecond(cycles: readonly TimedLockCycle[]): number {
  const endsNs = sorted(cycles.flatMap(({ endedNs, returnedNs }) => endedNs ?? returnedNs ?? []));
  return endsNs.length === 0 ? 0 : (endsNs.length * 1e9) / (endsNs.at(-1)! - cycles[0]!.dueNs);
}

/** A round length that is never reached, so that the jitter stays active until the measurement ends. */
const ENDLESS_MS = 86_400_000;

async function underFaults<Measured>(
  { signal, ...options }: { faults: readonly PlannedFault[]; system: SystemUnderTest; signal: AbortSignal },
  measure: () => Promise<Measured>,
): Promise<Measured> {
  const errors: unknown[] = [];
  const over = new AbortController();
  const driver = driveFaults({
    ...options,
    roundMs: ENDLESS_MS,
    signal: AbortSignal.any([signal, over.signal]),
    onError: (error) => errors.push(error),
  });
  await driver.injectInitial();
  driver.start();
  const measured = await measure().finally(() => {
    over.abort();
    return driver.allOver();
  });
  if (errors.length > 0) throw errors[0];
  return measured;
}

async function collectSamples(
  { nowNs }: BenchmarkPhase,
  needed: number,
  sendBlock: () => Promise<Block>,
): Promise<{ all: TimedLockCycle[]; summary: MeasuredLatency }> {
  const all: TimedLockCycle[] = [];
  const undisturbed: TimedLockCycle[] = [];
  const pings: TimedLockCycle[] = [];
  const stalledCalls = { failures: 0 };
  let measuredMs = 0;
  do {
    const [block, stalls] = await recordStallsDuring(nowNs, sendBlock);
    const cycles = attachPings(block);
    const failed = cycles.filter(({ failure }) => failure !== undefined);
    all.push(...cycles);
    undisturbed.push(...dropSamplesNearStalls(cycles, stalls));
    pings.push(...block.pings);
    stalledCalls.failures += countLockCyclesHitByStalls(failed, stalls);
    measuredMs += BLOCK_MS;
  } while (needsMoreSamples(undisturbed.length, measuredMs, needed));
  return {
    all,
    summary: {
      ...summariseLockLatencies(all, measuredMs, undisturbed, needed),
      stalledCalls,
      cpu: summariseCpu(all, pings),
    },
  };
}

/**
 * Attaches to each acquire-release cycle the baseline PINGs that followed it, so that both are discarded together if
 * the machine stalled.
 */
const attachPings = ({ cycles, pings }: Block): TimedLockCycle[] =>
  cycles.map((cycle, index) => {
    const nextDueNs = cycles[index + 1]?.dueNs ?? Number.POSITIVE_INFINITY;
    const own = pings.find(({ dueNs }) => cycle.dueNs <= dueNs && dueNs < nextDueNs);
    return own ? { ...cycle, pingAfterAcquireNs: own.acquireNs, pingAfterReleaseNs: own.releaseNs } : cycle;
  });

/**
 * Whether the latency benchmark should continue. On a machine that is too busy for a p99 of undisturbed calls, it ends
 * early.
 */
export function needsMoreSamples(undisturbedCount: number, measuredMs: number, needed = P99_SAMPLES): boolean {
  const maxMs = MAX_MS_PER_SAMPLE * needed;
  if (undisturbedCount >= needed || measuredMs >= maxMs) return false;
  const isTooEarlyToTell = measuredMs < (1_000 * needed) / CALLS_PER_SECOND;
  return isTooEarlyToTell || (undisturbedCount * maxMs) / measuredMs >= needed;
}

/** Selects the latency faults that span the whole round, and removes their time limit. */
export const selectPermanentJitterFaults = (faults: readonly PlannedFault[], roundMs: number): PlannedFault[] =>
  faults.flatMap(({ forMs = roundMs, ...fault }) => {
    const { name, trigger } = fault;
    return name === "latency" && trigger.kind === "at" && trigger.atMs === 0 && forMs >= roundMs ? fault : [];
  });

/**
 * Computes the latency benchmark's statistics. Cycles near a machine stall are excluded, if enough others remain.
 * @param cycles the timed acquire-release pairs, in scheduled order. A slow lock hits the concurrency limit, and has
 * fewer than planned
 */
export function summariseLockLatencies(
  cycles: readonly TimedLockCycle[],
  phaseMs: number,
  undisturbed = cycles,
  needed = P99_SAMPLES,
): MeasuredLatency {
  const grants = cycles.filter(({ acquireNs }) => acquireNs !== undefined).length;
  // A lock that never granted a key has no latency.
  const timed = grants === 0 ? [] : cycles;
  const isFiltered = undisturbed.length >= (cycles.length >= needed ? needed : MOSTLY_UNDISTURBED * cycles.length);
  const kept = isFiltered && grants > 0 ? undisturbed : timed;
  const unfiltered = summariseCalls(timed);
  const failures = cycles.flatMap(({ failure }) => failure ?? []);
  const edge = (slice: number): number => Math.round((slice * kept.length) / SLICES);
  return {
    ...summariseCalls(kept),
    perSecond: (cycles.length * 1_000) / phaseMs,
    notGranted: cycles.length - grants,
    failures: { count: failures.length, cycles: cycles.length, first: failures[0] },
    slices: Array.from({ length: SLICES }, (_, slice) => summariseCalls(kept.slice(edge(slice), edge(slice + 1)))),
    stalls: {
      disturbedShare: 1 - undisturbed.length / Math.max(1, cycles.length),
      isFiltered,
      unfiltered: unfiltered.acquire,
      unfilteredRelease: unfiltered.release,
    },
  };
}

function summariseCalls(cycles: readonly TimedLockCycle[]): LatencyBenchmark["slices"][number] {
  const of = (...fields: Exclude<keyof TimedLockCycle, "failure">[]): Latency =>
    summariseLatencies(fields.flatMap((field) => cycles.flatMap((cycle) => cycle[field] ?? [])));
  return {
    acquire: of("acquireNs", "failedAcquireNs"),
    release: of("releaseNs", "failedReleaseNs"),
    reference: { besideAcquire: of("pingAfterAcquireNs"), besideRelease: of("pingAfterReleaseNs") },
  };
}

/**
 * Measures acquire latency from each request's scheduled time, to avoid coordinated omission.
 * @param requests how many requests were scheduled, including those that were never sent
 * @param catchUpMs how long overdue requests were still sent. One that never was has waited at least that long
 */
export function summariseLatencyFromDueTime(
  cycles: readonly TimedLockCycle[],
  requests: number,
  catchUpMs: number,
): { acquire: Latency; errors: number; unfinished: number } {
  const returned = cycles.filter(({ returnedNs }) => returnedNs !== undefined);
  const sentNs = cycles.map(
    ({ dueNs, calledNs = dueNs, returnedNs, failedAcquireNs = 0 }) =>
      (returnedNs ?? calledNs + failedAcquireNs) - dueNs,
  );
  const unsentNs = Array.from({ length: requests - cycles.length }, () => catchUpMs * 1e6);
  return {
    acquire: summariseLatencies([...sentNs, ...unsentNs]),
    errors: returned.filter(({ acquireNs }) => acquireNs === undefined).length,
    unfinished: Math.max(requests, cycles.length) - returned.length,
  };
}
