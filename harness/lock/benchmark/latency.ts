import type { PlannedFault } from "../../contracts/fault.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { SystemUnderTest } from "../../faults/fault.ts";
import type { Latency, LatencyBenchmark } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import type { BenchmarkPhase } from "./phase.ts";
import { LAST_CALLS_MS, type TimedCycle } from "./time-calls.ts";

/** High enough for a p99 within seconds, and low enough that calls do not queue on two cores. */
const CALLS_PER_SECOND = 300;
const WARM_UP_MS = 1_000;
/** After the warm-up at full speed, V8 finishes compiling in the background, and optimizes the code that waits for timers. */
const SETTLE_MS = 500;
const MEASURE_MS = 7_000;
/** Even a short run gets the 1,000 samples that a p99 needs. */
const MIN_MEASURE_MS = 3_600;
const SLICES = 8;
/** How long requests are sent before the Redis pause, and again after it. */
const AROUND_PAUSE_MS = 700;

/**
 * Measures acquire and release under the run's network jitter, and then acquire across one Redis pause.
 * Both come from the faults of a round.
 */
export async function measureLatency(
  phase: BenchmarkPhase,
  { faults, roundMs, isExternal }: { faults: readonly PlannedFault[]; roundMs: number; isExternal: boolean },
  system: SystemUnderTest,
): Promise<Omit<LatencyBenchmark, "arm">> {
  const { workers, scale, nextStartNs, signal } = phase;

  async function send(
    forMs: number,
    perSecond: number,
    under: readonly PlannedFault[],
    catchUpMs = 0,
  ): Promise<TimedCycle[]> {
    const errors: unknown[] = [];
    // The jitter must outlast the last call, so `over` ends it and not a timer.
    const over = new AbortController();
    const driver = driveFaults({
      faults: under,
      system,
      roundMs: forMs + catchUpMs + LAST_CALLS_MS,
      signal: AbortSignal.any([signal, over.signal]),
      onError: (error) => errors.push(error),
    });
    await driver.injectInitial();
    driver.start();
    const startNs = nextStartNs();
    const schedule = { startNs, endNs: startNs + forMs * 1e6, gapNs: 1e9 / perSecond, catchUpNs: catchUpMs * 1e6 };
    const cycles = await workers.timeCalls(schedule).finally(() => {
      over.abort();
      return driver.allOver();
    });
    if (errors.length > 0) throw errors[0];
    return cycles.sort((a, b) => a.dueNs - b.dueNs);
  }

  const jitter = permanentJitter(faults, roundMs);
  await send(WARM_UP_MS * scale, isExternal ? CALLS_PER_SECOND : Number.POSITIVE_INFINITY, jitter);
  await send(SETTLE_MS * scale, CALLS_PER_SECOND, jitter);
  const measureMs = Math.max(MIN_MEASURE_MS, MEASURE_MS * scale);
  const measured = summariseCycles(await send(measureMs, CALLS_PER_SECOND, jitter), measureMs);

  const pause = faults.find(({ name }) => name === "redis-pause");
  if (pause?.forMs === undefined || measured.acquire.count === 0) return measured;
  const phaseMs = pause.forMs + 2 * AROUND_PAUSE_MS;
  const withPause: PlannedFault[] = [...jitter, { ...pause, trigger: { kind: "at", atMs: AROUND_PAUSE_MS } }];
  const cycles = await send(phaseMs, measured.perSecond, withPause, phaseMs);
  return { ...measured, underPause: { pauseMs: pause.forMs, phaseMs, acquire: summariseFromSchedule(cycles) } };
}

/** The network delays that last for the whole round, without their end. */
export const permanentJitter = (faults: readonly PlannedFault[], roundMs: number): PlannedFault[] =>
  faults.flatMap(({ forMs = roundMs, ...fault }) => {
    const { name, trigger } = fault;
    return name === "latency" && trigger.kind === "at" && trigger.atMs === 0 && forMs >= roundMs ? fault : [];
  });

/** @param cycles in the order of their schedule. A slow lock fills all slots, and then has fewer cycles than were planned */
export function summariseCycles(cycles: readonly TimedCycle[], phaseMs: number): Omit<LatencyBenchmark, "arm"> {
  const all = summariseCalls(cycles);
  const edge = (slice: number): number => Math.round((slice * cycles.length) / SLICES);
  return {
    ...all,
    perSecond: (cycles.length * 1_000) / phaseMs,
    notGranted: cycles.length - all.acquire.count,
    slices: Array.from({ length: SLICES }, (_, slice) => summariseCalls(cycles.slice(edge(slice), edge(slice + 1)))),
  };
}

function summariseCalls(cycles: readonly TimedCycle[]): LatencyBenchmark["slices"][number] {
  const of = (field: keyof TimedCycle): Latency => summariseLatencies(cycles.flatMap((cycle) => cycle[field] ?? []));
  return {
    acquire: of("acquireNs"),
    release: of("releaseNs"),
    reference: { besideAcquire: of("pingAfterAcquireNs"), besideRelease: of("pingAfterReleaseNs") },
  };
}

/** Counts from when each request was due. Counting from the call would hide the wait for a slot (coordinated omission). */
export const summariseFromSchedule = (cycles: readonly TimedCycle[]): Latency =>
  summariseLatencies(cycles.flatMap(({ dueNs, returnedNs }) => (returnedNs === undefined ? [] : returnedNs - dueNs)));
