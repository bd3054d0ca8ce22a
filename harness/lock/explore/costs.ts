// Counts a lock's machine-independent costs. Virtual time advances only in round trips and timers, so both can be
// counted.
import type { LockCosts } from "../../results/lock-schema.ts";
import { MEAN_ROUND_TRIP_MS } from "../../simulation/net/network.ts";
import { mean } from "../../statistics/quantiles.ts";
import type { LockRound } from "../checks/round.ts";
import { countCommands } from "../result/redis-usage.ts";
import type { SchedulePlayer } from "./play.ts";
import { jobAt, type Schedule } from "./schedule.ts";

/** The first lock calls are not measured, because they also connect and load scripts. */
const WARM_UP_CALLS = 2;
const MEASURED_CALLS = 50;
/** With every reply delayed by this much, a call takes that much longer for each round trip that it awaits. */
const DELAY_MS = 20;
const COMMON = { ttlMs: 15_000, roundMs: 60_000, faults: [], seed: 0, areTimersExact: true, isMeasured: true } as const;

const FREE_KEYS: Schedule = {
  ...COMMON,
  workers: 1,
  visibilityMs: 60_000,
  jobs: Array.from({ length: WARM_UP_CALLS + MEASURED_CALLS }, (_, index) => jobAt(1_000 * index, 1, `free${index}`)),
};

const SLOW_NETWORK: Schedule = {
  ...FREE_KEYS,
  faults: [{ name: "written", plan: `latency(base=${DELAY_MS}ms, target=client:1)`, told: "Every reply was delayed." }],
};

/**
 * The schedule that measures how long a waiter takes to get a released lock. Hold times vary, so that no retry interval
 * lines up with all of them.
 */
const BUSY_KEYS: Schedule = {
  ...COMMON,
  workers: 2,
  visibilityMs: 10_000,
  jobs: Array.from({ length: 24 }, (_, index) => [
    jobAt(2_000 * index, 31 + 37 * index, `busy${index}`),
    jobAt(2_000 * index + 10, 1, `busy${index}`),
  ]).flat(),
};

/**
 * Counts the commands, round trips and sleeps per lock call. Undefined if plain calls do not complete in virtual time.
 */
export async function measureLockCallCosts(play: SchedulePlayer): Promise<Omit<LockCosts, "arm"> | undefined> {
  const [free, slow, busy] = [await play(FREE_KEYS), await play(SLOW_NETWORK), await play(BUSY_KEYS)];
  if (!free || !slow || !busy) return undefined;
  const [acquire, release] = [costOf("acquires", free.round, slow.round), costOf("releases", free.round, slow.round)];
  return acquire && release && { acquire, release, busyKeyWaitMs: meanExtraWaitMs(busy.round) };
}

type Calls = "acquires" | "releases";

function costOf(calls: Calls, free: LockRound, slow: LockRound): LockCosts["acquire"] | undefined {
  const [plain, delayed] = [timeCalls(calls, free), timeCalls(calls, slow)];
  if (plain.length < MEASURED_CALLS || delayed.length < MEASURED_CALLS) return undefined;
  const roundTrips = Math.max(
    0,
    roundedMean(plain.map(({ ms }, index) => ((delayed[index]?.ms ?? ms) - ms) / (DELAY_MS + MEAN_ROUND_TRIP_MS))),
  );
  return {
    commands: roundedMean(plain.map(({ commands }) => commands)),
    roundTrips,
    // Timers count whole milliseconds, so rounding removes the packet jitter.
    sleepMs: roundedMean(plain.map(({ ms }) => Math.max(0, Math.round(ms - roundTrips * MEAN_ROUND_TRIP_MS)))),
  };
}

function timeCalls(calls: Calls, { holds, index }: LockRound): { ms: number; commands: number }[] {
  return holds.slice(WARM_UP_CALLS).flatMap(({ execution }) => {
    const { invoke, end } = execution[calls][0] ?? {};
    if (!invoke || !end) return [];
    const trace = index.trace.filter(({ atNs }) => invoke.atNs <= atNs && atNs <= end.atNs);
    return { ms: (end.atNs - invoke.atNs) / 1e6, commands: countCommands({ trace }) };
  });
}

/** The mean delay between one holder's release and the grant to a waiting acquire. */
function meanExtraWaitMs({ holds }: LockRound): number | undefined {
  const waitsMs = [...Map.groupBy(holds, ({ key }) => key).values()].flatMap(([holder, waiter]) => {
    const calledNs = waiter?.acquire.invoke?.atNs ?? Number.POSITIVE_INFINITY;
    const hasWaited = holder && waiter && calledNs < holder.endNs && holder.endNs <= waiter.startNs;
    return hasWaited ? (waiter.startNs - holder.endNs) / 1e6 : [];
  });
  return waitsMs.length === 0 ? undefined : roundedMean(waitsMs);
}

const roundedMean = (values: readonly number[]): number => Math.round(10 * (mean(values) ?? 0)) / 10;
