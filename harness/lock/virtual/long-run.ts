import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import type { LockRunMeta } from "../judge-run.ts";
import type { LongRunPlan } from "../long-run/split.ts";
import { runTasksOnAllCores } from "./process.ts";
import type { LongRunPartResult } from "./simulation-server.ts";

/**
 * Simulates and checks, on all cores, the remaining shorter runs (parts) of a long simulation. Results arrive in order,
 * whatever the number of processes.
 * @param onPart returns true to end the simulation
 */
export function simulateRestOfLongRun(
  { count, planOf }: LongRunPlan,
  meta: LockRunMeta,
  owner: ProcessOwner,
  onPart: (part: LongRunPartResult) => boolean | Promise<boolean>,
): Promise<void> {
  return runTasksOnAllCores(
    { count: count - 1, owner },
    ({ call }, index) => call("judge", planOf(index + 2), meta),
    onPart,
  );
}
