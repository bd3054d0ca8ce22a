// A control for definitions without `environment`, whose replicas share module-level variables. Sharing a clock or an id counter can hide a bug, or cause one.

import type { CrdtRef, DecidedPlan } from "../plan.ts";
import type { FoundFailure } from "../search/found-failures.ts";
import { absoluteNowMs } from "../world/heartbeat.ts";
import type { PooledThread } from "./replica-thread.ts";

const MAX_CONTROL_SCHEDULES = 100;
/** These run however long they take, so that a busy machine does not change the result for a frequent difference. */
const MIN_CONTROL_SCHEDULES = 16;
/** The others stop after this share of the search's time. */
const SHARE_OF_SEARCH_TIME = 0.03;

interface Search {
  schedules: number;
  elapsedMs: number;
  /** Some schedules that failed. */
  failed: readonly FoundFailure[];
}

export interface ModuleControl {
  /** The outcome of the schedules with separate modules, if it differs from the search's. */
  outcome?: "passed" | "failed";
  /** Set if state in a package caused the search's failures, or if the control could not rule that out. */
  warning?: string;
}

const ADVICE = 'Add `environment: "node"` or "browser" to give each replica its own copy.';

/** Repeats a few schedules with separate copies of the user's modules. If failed schedules still fail, it separates the packages too. */
export async function runModuleControl(
  thread: PooledThread,
  ref: CrdtRef,
  { shard }: DecidedPlan,
  { schedules, elapsedMs, failed }: Search,
): Promise<ModuleControl> {
  const run = async (first: number, count: number, untilMs?: number): Promise<readonly FoundFailure[]> =>
    (await thread.call("runChunk", { first, stride: shard.count, count, untilMs })).found.best;
  const findRemainingFailure = async (): Promise<FoundFailure | undefined> => {
    for (const { index } of failed) for (const failure of await run(index, 1)) return failure;
    return undefined;
  };
  let shared = "modules and packages";
  const doubt = (): ModuleControl => ({
    warning: `the replicas share the state of their ${shared}, which may cause this failure. ${ADVICE}`,
  });
  try {
    if (!(await thread.call("separateModules", ref, false))) return {};
    if (failed.length === 0) {
      if ((await run(shard.index, Math.min(schedules, MIN_CONTROL_SCHEDULES))).length > 0) return { outcome: "failed" };
      const rest = Math.min(schedules, MAX_CONTROL_SCHEDULES) - MIN_CONTROL_SCHEDULES;
      const untilMs = absoluteNowMs() + SHARE_OF_SEARCH_TIME * elapsedMs;
      const failures = await run(shard.index + MIN_CONTROL_SCHEDULES * shard.count, rest, untilMs);
      return failures.length > 0 ? { outcome: "failed" } : {};
    }
    if (!(await findRemainingFailure())) return { outcome: "passed" };
    const packages = await thread.call("listSharedPackages");
    if (packages.length === 0) return {};
    shared = `packages (${packages.join(", ")})`;
    await thread.call("separateModules", ref, true);
    const remaining = await findRemainingFailure();
    if (!remaining) return { outcome: "passed", warning: `the shared state is in the replicas' ${shared}.` };
    return failed.some(({ oracle, index }) => oracle === remaining.oracle && index === remaining.index) ? {} : doubt();
  } catch {
    // A file that was not written for devices may not load on them, for example because it starts a thread.
    return failed.length > 0 ? doubt() : {};
  }
}
