// Guesses whether an overloaded test machine, and not the program, caused an expired lease, a slow response or a failed
// recovery.

import { formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { keyPattern } from "../../redis/commands.ts";
import {
  type AnswerEvent,
  type AppEvent,
  listAnswers,
  listMarks,
  sentNs,
  WAITS_EVERY_MS,
  type WorkerEvent,
} from "../../service/record/events.ts";
import { sum } from "../../statistics/sums.ts";
import type { Trial } from "../judge/record.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import type { LockHold } from "./locks.ts";

/**
 * A machine stall longer than this fraction of a lock's TTL can make the lock expire, because libraries renew it after
 * a third to a half of the TTL.
 */
const MAX_STALL_FRACTION_OF_TTL = 1 / 3;
/**
 * If the program waited for a CPU for more than this fraction of the time, a timeout or slow recovery is blamed on the
 * machine.
 */
const MAX_CPU_WAIT_SHARE = 2 / 3;

/** How far back from a crash to look for CPU starvation that may have caused a timeout. */
const PRE_CRASH_WINDOW_MS = 3_000;

const MACHINE_STALLS_ASSUMPTION = "machine-stalls";

/**
 * Finds the periods in which the test machine stalled for long enough that a lock may have expired through no fault of
 * the program.
 */
export function findMachineStalls(
  events: readonly AppEvent[],
  holds: readonly LockHold[],
  stated: UserAssumptions,
): { stalls: Trial["stalls"]; guess?: Guess } {
  if (stated?.[MACHINE_STALLS_ASSUMPTION] === false) return { stalls: [] };
  const leaseNs = Math.min(...new Set(holds.map(({ grant }) => (grant.detail.leaseMs || Infinity) * 1e6)));
  const long = events
    .map((event) => ({ atNs: event.atNs, forNs: readStallMs(event) * 1e6 }))
    .filter(({ forNs }) => forNs > leaseNs * MAX_STALL_FRACTION_OF_TTL);
  if (long.length === 0) return { stalls: [] };
  const longestNs = Math.max(...long.map(({ forNs }) => forNs));
  const evidence = `This machine stalled for ${formatNanoseconds(longestNs)}, which may have caused the expiry of a lease of ${formatNanoseconds(leaseNs)}.`;
  return {
    stalls: long.map(({ atNs, forNs }) => ({ startNs: atNs - forNs, endNs: atNs + leaseNs })),
    guess: { name: MACHINE_STALLS_ASSUMPTION, isAssumed: true, evidence },
  };
}

const MIN_RECORDED_STALL_MS = WAITS_EVERY_MS / 10;

/**
 * Guesses that machine load caused a lock to expire, by delaying its holder or Holdfast's relay. Returns undefined if
 * it would have expired on an idle machine too.
 */
export function blameExpiryOnCpuLoad(
  events: readonly AppEvent[],
  { key, grant, renewal = grant, leaseEndNs, lateRelease }: LockHold,
  { worker, atNs: doneNs }: AppEvent,
  stated: UserAssumptions,
): Guess | undefined {
  if (stated?.[MACHINE_STALLS_ASSUMPTION] === false) return undefined;
  const samples = events.filter(({ op }) => op === "sample");
  const waits = listMarks(events, "waited");
  function sumDelaysNs(fromNs: number, toNs: number): number {
    const sumMs = (stalls: readonly AppEvent[], of?: number) =>
      sum(stalls, (stall) => measureOverlapMs(stall, fromNs, toNs, of));
    // Holdfast's own event loop was delayed by this much beyond its waits for a CPU, which suggests that the whole
    // machine was frozen.
    const frozenMs = Math.max(0, sumMs(samples) - sumMs(waits));
    return 1e6 * (sumMs(waits, worker) + frozenMs);
  }
  const delayNs = sumDelaysNs(grant.atNs, doneNs) + MIN_RECORDED_STALL_MS * 1e6;
  // Load cannot have delayed a renewal that the program never tries to send.
  const isRenewal = (event: AppEvent) => event.op === "extend" && keyPattern(event.key) === keyPattern(key);
  const mayRenew = lateRelease?.detail.wasAccessed !== false || events.some(isRenewal);
  const mayMissRenewal =
    mayRenew && sumDelaysNs(renewal.atNs, leaseEndNs) > (leaseEndNs - renewal.atNs) * MAX_STALL_FRACTION_OF_TTL;
  if (doneNs - delayNs > leaseEndNs && !mayMissRenewal) return undefined;
  const evidence = `Load on this machine may have delayed a lock holder by ${formatNanoseconds(delayNs)}, which may be why its lease expired.`;
  return { name: MACHINE_STALLS_ASSUMPTION, isAssumed: true, evidence };
}

/** Guesses that CPU starvation caused a crash, if the error mentions a timeout and the run was starved just before. */
export function blameCrashOnCpuLoad(
  events: readonly AppEvent[],
  { atNs, worker, detail }: WorkerEvent<"crashed">,
  stated: UserAssumptions,
): Guess | undefined {
  if (stated?.[MACHINE_STALLS_ASSUMPTION] === false || !/timed? ?out/i.test(detail.lastError ?? "")) return undefined;
  const fromNs = atNs - PRE_CRASH_WINDOW_MS * 1e6;
  const waitedMs = sum(listMarks(events, "waited"), (wait) => measureOverlapMs(wait, fromNs, atNs));
  if (waitedMs <= PRE_CRASH_WINDOW_MS * MAX_CPU_WAIT_SHARE) return undefined;
  const evidence = `Before worker ${worker} crashed, one of the run's processes was starved of CPU for ${formatMilliseconds(waitedMs)}. That may have caused the worker's timeout.`;
  return { name: MACHINE_STALLS_ASSUMPTION, isAssumed: true, evidence };
}

/**
 * Whether a fault left a cron job's lock without a TTL, and even restarted workers were refused it. A busy machine
 * cannot explain that.
 */
export function isCronJobLockedOut(events: readonly AppEvent[]): boolean {
  const [healing] = listMarks(events, "healing");
  const [first, restarted] = listMarks(events, "attempt");
  const [remains] = listMarks(events, "lasting-keys");
  if (!healing || !first || !restarted || !remains || listMarks(events, "tick").length === 0) return false;
  if (restarted.detail.probe?.resumedNs !== undefined) return false;
  const { keys, temporary } = remains.detail;
  return keys.some(
    ({ key, wasRefused, writtenNs, askedNs }) =>
      wasRefused && writtenNs < healing.atNs && askedNs > first.atNs && temporary.includes(keyPattern(key)),
  );
}

/** Guesses that CPU starvation delayed a recovery. Undefined if the recovery was in time, or had enough CPU. */
export function blameSlowRecoveryOnCpuLoad(events: readonly AppEvent[], stated: UserAssumptions): Guess | undefined {
  const [healing] = listMarks(events, "healing");
  const [attempt] = listMarks(events, "attempt");
  if (!healing || !attempt || stated?.[MACHINE_STALLS_ASSUMPTION] === false) return undefined;
  const waits = listMarks(events, "waited").filter(({ atNs }) => atNs > healing.atNs && atNs <= attempt.atNs);
  const waitedNs = sum(waits, ({ detail }) => detail.waitedMs * 1e6);
  const wholeNs = attempt.atNs - healing.atNs;
  const wasInTime = wholeNs <= healing.detail.boundMs * 1e6;
  if (wasInTime || waitedNs <= wholeNs * MAX_CPU_WAIT_SHARE || isCronJobLockedOut(events)) return undefined;
  const evidence = `For ${formatNanoseconds(waitedNs)} of the ${formatNanoseconds(wholeNs)} after a fault, one of the run's processes was starved of CPU. That may be why work did not resume.`;
  return { name: MACHINE_STALLS_ASSUMPTION, isAssumed: true, evidence };
}

/**
 * Returns a function that estimates how many ms of a response time were due to machine stalls. Requests queue behind
 * earlier ones, so stalls count from when the worker last had no pending request.
 */
export function createStallDelayEstimator(
  events: readonly AppEvent[],
  stated: UserAssumptions,
): (answer: AnswerEvent) => number {
  if (stated?.[MACHINE_STALLS_ASSUMPTION] === false) return () => 0;
  const stalls = events.filter((event) => readStallMs(event) > 0);
  const busySinceNs = findBusyPeriods(listAnswers(events));
  return (answer) => {
    const fromNs = busySinceNs.get(answer)!;
    return sum(stalls, (stall) => measureOverlapMs(stall, fromNs, answer.atNs));
  };
}

export const blameDelayOnCpuLoad = (delayMs: number): Guess => ({
  name: MACHINE_STALLS_ASSUMPTION,
  isAssumed: true,
  evidence: `Load on this machine delayed the run by ${formatMilliseconds(delayMs)}, which may explain a late response.`,
});

/** Maps each response to the time since which its worker continuously had pending requests. */
function findBusyPeriods(answers: readonly AnswerEvent[]): Map<AnswerEvent, number> {
  const periods = new Map<number, { startNs: number; endNs: number }>();
  const busySinceNs = new Map<AnswerEvent, number>();
  for (const answer of answers.toSorted((a, b) => sentNs(a) - sentNs(b))) {
    const last = periods.get(answer.worker);
    const startNs = last && last.endNs > sentNs(answer) ? last.startNs : sentNs(answer);
    periods.set(answer.worker, { startNs, endNs: Math.max(answer.atNs, last?.endNs ?? 0) });
    busySinceNs.set(answer, startNs);
  }
  return busySinceNs;
}

/**
 * The most time by which a machine stall can overlap an interval. This is an upper bound, because CPU waits are sampled
 * and their exact start is unknown.
 */
function measureOverlapMs(stall: AppEvent, fromNs: number, toNs: number, worker?: number): number {
  const stallMs = readStallMs(stall, worker);
  const windowMs = stall.op === "sample" ? stallMs : Math.max(stallMs, WAITS_EVERY_MS);
  const overlapNs = Math.min(stall.atNs, toNs) - Math.max(stall.atNs - windowMs * 1e6, fromNs);
  return Math.min(stallMs, Math.max(0, overlapNs / 1e6));
}

/**
 * The duration of the machine stall that an event records, or 0.
 * @param worker counts only stalls that could delay this worker
 */
function readStallMs(event: AppEvent, worker?: number): number {
  if (event.op === "sample") return event.detail.loopDelayMaxMs;
  if (event.op !== "round" || event.outcome !== "waited") return 0;
  const { waitedMs, byWorkerMs } = event.detail;
  return (worker ? byWorkerMs?.[worker - 1] : undefined) ?? waitedMs;
}
