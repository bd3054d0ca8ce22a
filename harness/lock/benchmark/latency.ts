import type { PlannedFault } from "../../contracts/fault.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { SystemUnderTest } from "../../faults/fault.ts";
import type { Latency, LatencyBenchmark } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { sorted } from "../../statistics/quantiles.ts";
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
const MAX_MEASURE_MS = 12_500;
/** The minimum sample count for a p99. The measurement ends once it has this many samples outside machine stalls. */
const P99_SAMPLES = 1_000;
/**
 * For a lock too slow to reach `P99_SAMPLES`, samples taken during machine stalls are dropped only if this fraction of
 * all samples remains.
 */
const MOSTLY_UNDISTURBED = 0.75;
const SLICES = 8;
/** How long requests are sent before the Redis pause, and again after it. */
const AROUND_PAUSE_MS = 250;

type MeasuredLatency = Omit<LatencyBenchmark, "arm">;

export interface LatencyBenchmarkConditions extends Pick<LockCallSchedule, "serverPids"> {
  /** The faults of a round. The benchmark uses their jitter and their Redis pause. */
  faults: readonly PlannedFault[];
  roundMs: number;
  workerCount: number;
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
  { faults, roundMs, workerCount, isExternal, serverPids, timePings }: LatencyBenchmarkConditions,
  system: SystemUnderTest,
): Promise<MeasuredLatency> {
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
      isExternal ? CALLS_PER_SECOND : Number.POSITIVE_INFINITY,
    );
    const { cycles: settling } = await sendWithPings(SETTLE_MS * scale, CALLS_PER_SECOND);
    const perSecond = chooseCallsPerSecond([warmUp, settling]);
    const { all, summary } = await collectSamples(phase, () => sendWithPings(BLOCK_MS, perSecond));
    const lastingFailure = await findUnrecoveredFailure(
      [...warmUp, ...settling, ...all],
      () => send(BLOCK_MS, workerCount),
      nowNs,
    );
    return { ...summary, lastingFailure, audit: await phase.finishAudit?.() };
  });

  async function measurePause(): Promise<Pick<MeasuredLatency, "underPause" | "stalledCalls">> {
    const pause = faults.find(({ name }) => name === "redis-pause" || (isExternal && name === "partition"));
    if (pause?.forMs === undefined) return {};
    const { perSecond, stalledCalls } = measured;
    const phaseMs = pause.forMs + 2 * AROUND_PAUSE_MS;
    const withPause: PlannedFault[] = [...jitter, { ...pause, trigger: { kind: "at", atMs: AROUND_PAUSE_MS } }];
    const [cycles, stalls] = await underFaults({ faults: withPause, system, signal }, () =>
      recordStallsDuring(nowNs, () => send(phaseMs, perSecond, phaseMs)),
    );
    const calls = summariseLatencyFromDueTime(cycles, Math.floor((phaseMs * perSecond) / 1_000));
    const notGranted = cycles.filter(({ acquireNs }) => acquireNs === undefined);
    return {
      underPause: { pauseMs: pause.forMs, phaseMs, ...calls },
      stalledCalls: stalledCalls && {
        ...stalledCalls,
        errors: countLockCyclesHitByStalls(notGranted, stalls),
        unfinished: Math.min(calls.unfinished, countRequestsDueInStalls(stalls, perSecond)),
      },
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
  } while (needsMoreSamples(undisturbed.length, measuredMs));
  return {
    all,
    summary: { ...summariseLockLatencies(all, measuredMs, undisturbed), stalledCalls, cpu: summariseCpu(all, pings) },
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
export function needsMoreSamples(undisturbedCount: number, measuredMs: number): boolean {
  if (undisturbedCount >= P99_SAMPLES || measuredMs >= MAX_MEASURE_MS) return false;
  const isTooEarlyToTell = measuredMs < (1_000 * P99_SAMPLES) / CALLS_PER_SECOND;
  return isTooEarlyToTell || (undisturbedCount * MAX_MEASURE_MS) / measuredMs >= P99_SAMPLES;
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
): MeasuredLatency {
  const isFiltered =
    undisturbed.length >= (cycles.length >= P99_SAMPLES ? P99_SAMPLES : MOSTLY_UNDISTURBED * cycles.length);
  const kept = isFiltered ? undisturbed : cycles;
  const unfiltered = summariseLatencies(cycles.flatMap(({ acquireNs }) => acquireNs ?? []));
  const failures = cycles.flatMap(({ failure }) => failure ?? []);
  const edge = (slice: number): number => Math.round((slice * kept.length) / SLICES);
  return {
    ...summariseCalls(kept),
    perSecond: (cycles.length * 1_000) / phaseMs,
    notGranted: cycles.length - unfiltered.count,
    failures: { count: failures.length, cycles: cycles.length, first: failures[0] },
    slices: Array.from({ length: SLICES }, (_, slice) => summariseCalls(kept.slice(edge(slice), edge(slice + 1)))),
    stalls: {
      disturbedShare: 1 - undisturbed.length / Math.max(1, cycles.length),
      isFiltered,
      unfiltered,
      unfilteredRelease: summariseLatencies(cycles.flatMap(({ releaseNs }) => releaseNs ?? [])),
    },
  };
}

function summariseCalls(cycles: readonly TimedLockCycle[]): LatencyBenchmark["slices"][number] {
  const of = (field: Exclude<keyof TimedLockCycle, "failure">): Latency =>
    summariseLatencies(cycles.flatMap((cycle) => cycle[field] ?? []));
  return {
    acquire: of("acquireNs"),
    release: of("releaseNs"),
    reference: { besideAcquire: of("pingAfterAcquireNs"), besideRelease: of("pingAfterReleaseNs") },
  };
}

/**
 * Measures acquire latency from each request's scheduled time, to avoid coordinated omission.
 * @param requests how many requests were scheduled, including those that were never sent
 */
export function summariseLatencyFromDueTime(
  cycles: readonly TimedLockCycle[],
  requests: number,
): { acquire: Latency; errors: number; unfinished: number } {
  const returned = cycles.filter(({ returnedNs }) => returnedNs !== undefined);
  const granted = returned.filter(({ acquireNs }) => acquireNs !== undefined);
  return {
    acquire: summariseLatencies(granted.map(({ dueNs, returnedNs = dueNs }) => returnedNs - dueNs)),
    errors: returned.length - granted.length,
    unfinished: Math.max(requests, cycles.length) - returned.length,
  };
}
