import { HarnessError } from "../core/errors.ts";

/**
 * Ends a simulation that is stuck. The run has no verdict: a loop that waits for the clock ends on real processes, so the lock may
 * be correct.
 */
export const neverYields = (busyMs: number): HarnessError =>
  new HarnessError(
    `The lock or the job kept the simulation busy for ${busyMs / 1_000} s without a pause. Look for a loop that never awaits. ` +
      "Virtual time stands still in such a loop, so there is no verdict. `harness lock` without --virtual can judge it.",
    { code: "NEVER_YIELDS", exitCode: 2 },
  );
