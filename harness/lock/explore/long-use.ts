// The tests of a search's process that need no faults: leaks, and waiters.
import type { WaiterFigures } from "../../results/leak-schema.ts";
import { findLeaks, type LeakFindings } from "../leaks/find-leaks.ts";
import { BrokenCallsError, type CalledLock, withDirectCalls } from "../virtual/direct-calls.ts";
import { Contention } from "../waiters/contend.ts";
import { observeWait, UNKNOWN_WAIT } from "../waiters/observe-wait.ts";
import { MAX_WORKERS } from "./schedule.ts";

/** How the user's run calls the lock, and what it wants to know. */
export interface LongUseOptions extends Pick<CalledLock, "concurrency" | "mayWait"> {
  testsLeaks: boolean;
}

export interface LongUseFindings {
  leaks: LeakFindings | undefined;
  /** Undefined if the lock does not wait for a busy key. */
  waiters: Omit<WaiterFigures, "arm"> | undefined;
}

/** Leaves a lock that crashes or hangs in plain use to the other checks. */
function unlessBroken(error: unknown): undefined {
  if (!(error instanceof BrokenCallsError)) throw error;
}

export async function testLongUse(subject: CalledLock, testsLeaks: boolean): Promise<LongUseFindings> {
  const behavior = await withDirectCalls(subject, 2, observeWait).catch(unlessBroken);
  const leaks = testsLeaks ? await findLeaks(subject, behavior ?? UNKNOWN_WAIT) : undefined;
  if (!behavior?.waits) return { leaks, waiters: undefined };
  let contention: Contention | undefined;
  const figures = await withDirectCalls(subject, MAX_WORKERS, (calls) => {
    contention = new Contention(calls);
    return contention.measure();
  }).catch(unlessBroken);
  if (figures && !contention?.hasGrantedAfterWait) return { leaks, waiters: undefined };
  const { commandsPerSecond } = behavior;
  return { leaks, waiters: { commandsPerSecond, lostWakeUp: contention?.lostWakeUp, ...figures } };
}
