// Schedules that target an acquire's timeout, because an acquire may take the key just before it gives up.
import { type Fault, nthCommand } from "./faults.ts";
import { type FirstLockHolder, MAX_GAP_WITHIN_CALL_MS, numberCommandOccurrences } from "./faults-at-commands.ts";
import { COMPETING_ACQUIRE_AT_MS, type LockTimings, waiterSchedule } from "./own-times.ts";
import { jobAt, type Schedule, TTL_MS } from "./schedule.ts";

/** How long after an acquire's deadline the next worker requests the lock. */
const AFTERWARDS_MS = 300;
/** How long before a waiter's try the holder's job ends, so that the release reaches Redis first. */
const RELEASE_LEAD_MS = 10;

export function* acquireTimeoutSchedules(
  { wait, tryIntervalMs = 0, replyTimeoutMs }: LockTimings,
  holder: FirstLockHolder,
): Generator<Schedule> {
  if (wait?.hasGivenUp) yield* withReleaseAtDeadline(wait, tryIntervalMs);
  if (replyTimeoutMs !== undefined) yield* withReplyAfterTimeout(replyTimeoutMs, holder);
}

/**
 * Schedules that release the key just before, at, and just after a waiting acquire's deadline, and just before its last
 * try.
 */
function* withReleaseAtDeadline(
  { forMs, lastTryAfterMs }: NonNullable<LockTimings["wait"]>,
  tryIntervalMs: number,
): Generator<Schedule> {
  const deadlineMs = COMPETING_ACQUIRE_AT_MS + forMs;
  const beforeLastTryMs = lastTryAfterMs - forMs - Math.min(tryIntervalMs / 2, RELEASE_LEAD_MS);
  const offsetsMs = new Set([-tryIntervalMs / 2, -tryIntervalMs, -4, -2, 0, 2, beforeLastTryMs].map(Math.round));
  for (const offsetMs of offsetsMs)
    yield waiterSchedule(deadlineMs + offsetMs, deadlineMs + Math.ceil(tryIntervalMs) + AFTERWARDS_MS);
}

/**
 * Schedules in which Redis runs an acquire's command, but the reply arrives just after the client's timeout, while the
 * key still exists.
 */
function* withReplyAfterTimeout(timeoutMs: number, holder: FirstLockHolder): Generator<Schedule> {
  const { worker, commands } = holder;
  const forMs = timeoutMs + MAX_GAP_WITHIN_CALL_MS;
  const ttlMs = 2 * timeoutMs + TTL_MS;
  const jobs = [jobAt(0, 100), jobAt(timeoutMs + AFTERWARDS_MS, 100)];
  for (const { command, nth } of numberCommandOccurrences(holder).filter(
    ({ atMs }) => atMs - commands[0]!.atMs < MAX_GAP_WITHIN_CALL_MS,
  )) {
    const faults: Fault[] = [{ name: "delay-reply", worker, forMs, command: nthCommand(nth, command) }];
    yield {
      workers: Math.max(2, worker),
      jobs,
      faults,
      ttlMs,
      roundMs: ttlMs,
      visibilityMs: ttlMs,
      ownTimerMs: timeoutMs,
      seed: 0,
    };
  }
}
