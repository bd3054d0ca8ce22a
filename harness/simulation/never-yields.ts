import { HarnessError } from "../core/errors.ts";

/**
 * Ends a simulation that is stuck. The run has no verdict: a loop that waits for the clock ends on real processes, so the lock may
 * be correct.
 */
export const neverYields = (busyMs: number): HarnessError =>
  stuck(`kept the simulation busy for ${busyMs / 1_000} s without a pause. Look for a loop that never awaits`, "loop");

/** Ends a simulation that waits in a call which `escapes.ts` does not know. */
export const blocks = (forMs: number): HarnessError =>
  stuck(
    `blocked the simulation for ${forMs / 1_000} s. Look for a synchronous call that waits, such as a read from a pipe or a call of native code`,
    "call",
  );

const stuck = (what: string, place: string): HarnessError =>
  new HarnessError(
    `The lock or the job ${what}. Virtual time stands still in such a ${place}, so there is no verdict. \`harness lock\` without --virtual can judge it.`,
    { code: "NEVER_YIELDS", exitCode: 2 },
  );
