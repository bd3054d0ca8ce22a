// Guesses whether a stall of the machine can have ended a lease, made an answer late, or kept a program from recovering.
import { duration } from "../../core/words.ts";
import {
  type AnswerEvent,
  type AppEvent,
  listAnswers,
  listMarks,
  sentNs,
  WAITS_EVERY_MS,
  type WorkerEvent,
} from "../../program/record/events.ts";
import type { Trial } from "../judge/record.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import type { SeenHold } from "./locks.ts";

/** Libraries renew a lease at a third to a half of its length. A stall that is longer than this part can make the renewal late. */
const STALL_SHARE_OF_LEASE = 1 / 3;
/** A program that had to wait for a CPU for more than this part of its time has had no fair chance to recover. */
const MAX_CPU_WAIT_SHARE = 2 / 3;

/** The waits in this time before a crash may have caused its timeout. */
const BEFORE_CRASH_MS = 3_000;

const GUESS_NAME = "machine-stalls";

/** The times in which a lease may have ended because the machine stalled. */
export function findStalls(
  events: readonly AppEvent[],
  holds: readonly SeenHold[],
  stated: UserAssumptions,
): { stalls: Trial["stalls"]; guess?: Guess } {
  if (stated?.[GUESS_NAME] === false) return { stalls: [] };
  const leaseNs = Math.min(...new Set(holds.map(({ grant }) => (grant.detail.leaseMs || Infinity) * 1e6)));
  const long = events
    .map((event) => ({ atNs: event.atNs, forNs: readStallMs(event) * 1e6 }))
    .filter(({ forNs }) => forNs > leaseNs * STALL_SHARE_OF_LEASE);
  if (long.length === 0) return { stalls: [] };
  const longestNs = Math.max(...long.map(({ forNs }) => forNs));
  const evidence = `This machine stalled for ${duration(longestNs)}, which may have expired a lease of ${duration(leaseNs)}.`;
  return {
    stalls: long.map(({ atNs, forNs }) => ({ startNs: atNs - forNs, endNs: atNs + leaseNs })),
    guess: { name: GUESS_NAME, isAssumed: true, evidence },
  };
}

/** A wait for a CPU that is shorter than this is not recorded. */
const UNRECORDED_MS = WAITS_EVERY_MS / 10;

/**
 * Undefined if the holder would have outlasted its lease on an idle machine, too. A job waits for its own processes, and for that of the run
 * while its commands and statements pass through it.
 */
export function guessStalledHolder(
  events: readonly AppEvent[],
  { grant, renewal = grant, leaseEndNs }: SeenHold,
  { worker, atNs: doneNs }: AppEvent,
  stated: UserAssumptions,
): Guess | undefined {
  if (stated?.[GUESS_NAME] === false) return undefined;
  const samples = events.filter(({ op }) => op === "sample");
  const waits = listMarks(events, "waited");
  function sumDelaysNs(fromNs: number, toNs: number): number {
    const sumMs = (stalls: readonly AppEvent[], of?: number) =>
      stalls.reduce((totalMs, stall) => totalMs + measureOverlapMs(stall, fromNs, toNs, of), 0);
    // Event-loop delay that CPU contention does not explain may be a freeze of the whole machine.
    const frozenMs = Math.max(0, sumMs(samples) - sumMs(waits));
    return 1e6 * (sumMs(waits, worker) + frozenMs);
  }
  const delayNs = sumDelaysNs(grant.atNs, doneNs) + UNRECORDED_MS * 1e6;
  const mayMissRenewal = sumDelaysNs(renewal.atNs, leaseEndNs) > (leaseEndNs - renewal.atNs) * STALL_SHARE_OF_LEASE;
  if (doneNs - delayNs > leaseEndNs && !mayMissRenewal) return undefined;
  const evidence = `This machine may have kept the holder of a lock waiting for ${duration(delayNs)}, which may be why its lease expired.`;
  return { name: GUESS_NAME, isAssumed: true, evidence };
}

/** Guesses that CPU starvation caused a crash, if the error mentions a timeout and the run was starved just before. */
export function guessStarvedCrash(
  events: readonly AppEvent[],
  { atNs, worker, detail }: WorkerEvent<"crashed">,
  stated: UserAssumptions,
): Guess | undefined {
  if (stated?.[GUESS_NAME] === false || !/timed? ?out/i.test(detail.lastError ?? "")) return undefined;
  const fromNs = atNs - BEFORE_CRASH_MS * 1e6;
  const waitedMs = listMarks(events, "waited").reduce(
    (totalMs, wait) => totalMs + measureOverlapMs(wait, fromNs, atNs),
    0,
  );
  if (waitedMs <= BEFORE_CRASH_MS * MAX_CPU_WAIT_SHARE) return undefined;
  const evidence = `Before worker ${worker} crashed, a process of the run waited for a processor for ${duration(waitedMs * 1e6)}. That may be the cause of its timeout.`;
  return { name: GUESS_NAME, isAssumed: true, evidence };
}

/** Guesses that CPU starvation delayed a recovery. Undefined if the recovery was in time, or had enough CPU. */
export function guessStarvedRecovery(events: readonly AppEvent[], stated: UserAssumptions): Guess | undefined {
  const [healing] = listMarks(events, "healing");
  const [attempt] = listMarks(events, "attempt");
  if (!healing || !attempt || stated?.[GUESS_NAME] === false) return undefined;
  const waits = listMarks(events, "waited").filter(({ atNs }) => atNs > healing.atNs && atNs <= attempt.atNs);
  const waitedNs = waits.reduce((totalNs, { detail }) => totalNs + detail.waitedMs * 1e6, 0);
  const wholeNs = attempt.atNs - healing.atNs;
  const wasInTime = wholeNs <= healing.detail.boundMs * 1e6;
  if (wasInTime || waitedNs <= wholeNs * MAX_CPU_WAIT_SHARE) return undefined;
  const evidence = `For ${duration(waitedNs)} of the ${duration(wholeNs)} after a fault, a process of the run waited for a processor. That may be why work did not resume.`;
  return { name: GUESS_NAME, isAssumed: true, evidence };
}

/**
 * Returns a function that says how much of the time of an answer may be due to the machine, in ms. A request also waits behind earlier ones,
 * so the stalls count from the last moment at which its worker had no open request.
 * Example: requests are open from 0 to 3 s and from 2 to 5 s, and the machine stalls from 1 to 2 s. Both may have lost 1,000 ms.
 */
export function measureDelayByStalls(
  events: readonly AppEvent[],
  stated: UserAssumptions,
): (answer: AnswerEvent) => number {
  if (stated?.[GUESS_NAME] === false) return () => 0;
  const stalls = events.filter((event) => readStallMs(event) > 0);
  const busySinceNs = findBusyPeriods(listAnswers(events));
  return (answer) => {
    const fromNs = busySinceNs.get(answer)!;
    return stalls.reduce((totalMs, stall) => totalMs + measureOverlapMs(stall, fromNs, answer.atNs), 0);
  };
}

export const describeDelayGuess = (delayMs: number): Guess => ({
  name: GUESS_NAME,
  isAssumed: true,
  evidence: `This machine kept the run waiting for ${duration(delayMs * 1e6)}, which may explain a late response.`,
});

/** For each answer: since when its worker has had an open request without a break. */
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

/** The largest possible overlap of a stall with an interval. A CPU wait is only known to lie within its sampling period. */
function measureOverlapMs(stall: AppEvent, fromNs: number, toNs: number, worker?: number): number {
  const stallMs = readStallMs(stall, worker);
  const windowMs = stall.op === "sample" ? stallMs : Math.max(stallMs, WAITS_EVERY_MS);
  const overlapNs = Math.min(stall.atNs, toNs) - Math.max(stall.atNs - windowMs * 1e6, fromNs);
  return Math.min(stallMs, Math.max(0, overlapNs / 1e6));
}

/** @param worker only the waits that can have delayed this worker count */
function readStallMs(event: AppEvent, worker?: number): number {
  if (event.op === "sample") return event.detail.loopDelayMaxMs;
  if (event.op !== "round" || event.outcome !== "waited") return 0;
  const { waitedMs, byWorkerMs } = event.detail;
  return (worker ? byWorkerMs?.[worker - 1] : undefined) ?? waitedMs;
}
