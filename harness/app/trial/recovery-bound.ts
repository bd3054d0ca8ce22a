import type { AppPlan } from "../../program/plan.ts";
import type { Allowance } from "../../program/record/events.ts";
import { allowForBusyMachine, allowForUnseenTimeout } from "../infer/timeouts.ts";
import type { Expectations, Testbed } from "./testbed.ts";

/** Clients wait up to about this long between two tries to connect, and after an error. */
export const RECONNECT_MS = 30_000;

/**
 * How long work may take to resume after a fault has healed.
 * Example: a lease of 30 s and jobs of 0.2 s. With the time to reconnect, in whole seconds, returns 61,000.
 */
export const recoveryBoundMs = (
  { recoverWithinMs }: Pick<AppPlan, "recoverWithinMs">,
  { timeoutsMs, paceMs }: Pick<Expectations, "timeoutsMs" | "paceMs">,
): number => recoverWithinMs ?? Math.ceil((RECONNECT_MS + timeoutsMs + 2 * paceMs) / 1000) * 1000;

export interface RecoveryBound {
  boundMs: number;
  /** The bound without guesses. */
  knownBoundMs: number;
  /** The guessed extensions that `boundMs` adds to `knownBoundMs`. */
  allowances: Allowance[];
  /** Lets older work wait for longer than the bound. */
  backlogAllowance?: Allowance | undefined;
}

/**
 * The bound of one trial. The user's bound is a promise. The default one allows for workers that start again, and for a busy machine.
 * @param waitsForTimeouts false: no job can be waiting for a timeout of the program
 */
export function findRecoveryBound({ plan, expected, clock }: Testbed, waitsForTimeouts: boolean): RecoveryBound {
  const { recoverWithinMs } = plan;
  if (recoverWithinMs !== undefined) return { boundMs: recoverWithinMs, knownBoundMs: recoverWithinMs, allowances: [] };
  const timeoutsMs = waitsForTimeouts ? expected.timeoutsMs : 0;
  const guessed = waitsForTimeouts ? expected.guessedTimeout : undefined;
  const busy = allowForBusyMachine(clock.slowdown());
  const idleBoundMs = recoveryBoundMs(plan, { timeoutsMs, paceMs: expected.paceMs }) + expected.startupMs;
  return {
    boundMs: idleBoundMs + (busy?.ms ?? 0),
    knownBoundMs: idleBoundMs - (guessed?.ms ?? 0),
    allowances: [guessed, busy].filter((allowance) => allowance !== undefined),
    backlogAllowance: allowForUnseenTimeout(expected.unseen?.timeoutMs),
  };
}
