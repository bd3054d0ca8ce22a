import type { AppPlan } from "../../service/plan.ts";
import type { Allowance } from "../../service/record/events.ts";
import { extraTimeForCpuLoad, extraTimeForQueueTimeout } from "../infer/timeouts.ts";
import type { ExpectedBehavior, TrialTestbed } from "./trial-testbed.ts";

/**
 * The time that a program gets to reconnect after a fault. This is about the longest retry delay of common database
 * clients.
 */
export const RECONNECT_MS = 30_000;

/**
 * How long work may take to resume after a fault heals: `--recover-within`, or else the reconnect time plus the
 * program's timeouts and two jobs.
 */
export const recoveryBoundMs = (
  { recoverWithinMs }: Pick<AppPlan, "recoverWithinMs">,
  { timeoutsMs, paceMs }: Pick<ExpectedBehavior, "timeoutsMs" | "paceMs">,
): number => recoverWithinMs ?? Math.ceil((RECONNECT_MS + timeoutsMs + 2 * paceMs) / 1000) * 1000;

export interface RecoveryTimeLimit {
  boundMs: number;
  /** The recovery deadline without heuristic extensions, such as extra time for an overloaded machine. */
  knownBoundMs: number;
  /** The heuristic extensions included in the recovery deadline, such as extra time for an overloaded machine. */
  allowances: Allowance[];
  /** Extra time beyond the recovery deadline for jobs that were submitted before the faults healed. */
  backlogAllowance?: Allowance | undefined;
}

/**
 * Computes a trial's recovery deadline. `--recover-within` is used exactly; the default adds time for worker start-up
 * and machine load.
 * @param waitsForTimeouts whether a job may be waiting for one of the program's timeouts
 */
export function findRecoveryBound(
  { plan, expected, clock }: TrialTestbed,
  waitsForTimeouts: boolean,
): RecoveryTimeLimit {
  const { recoverWithinMs } = plan;
  if (recoverWithinMs !== undefined) return { boundMs: recoverWithinMs, knownBoundMs: recoverWithinMs, allowances: [] };
  const timeoutsMs = waitsForTimeouts ? expected.timeoutsMs : 0;
  const guessed = waitsForTimeouts ? expected.guessedTimeout : undefined;
  const busy = extraTimeForCpuLoad(clock.slowdown());
  const idleBoundMs = recoveryBoundMs(plan, { timeoutsMs, paceMs: expected.paceMs }) + expected.startupMs;
  return {
    boundMs: idleBoundMs + (busy?.ms ?? 0),
    knownBoundMs: idleBoundMs - (guessed?.ms ?? 0),
    allowances: [guessed, busy].filter((allowance) => allowance !== undefined),
    backlogAllowance: extraTimeForQueueTimeout(expected.unseen?.timeoutMs),
  };
}
