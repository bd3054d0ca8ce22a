// Checks whether a verdict depends on replicas sharing module-level variables, as they do without the `environment` option. A shared
// clock or id counter can hide a bug or cause one, so some schedules are rerun with separate module instances.

import { type Warning, warning } from "../../verdict/warnings.ts";
import type { CrdtRef, PlanWithDefaults } from "../plan.ts";
import type { FoundFailure } from "../search/found-failures.ts";
import { absoluteNowMs } from "../world/heartbeat.ts";
import type { PooledThread } from "./replica-thread.ts";

const MAX_CONTROL_SCHEDULES = 100;
/**
 * The minimum number of schedules to rerun with separate modules, regardless of time, so that machine load cannot hide a frequent
 * difference.
 */
const MIN_CONTROL_SCHEDULES = 16;
/** The time budget for reruns beyond MIN_CONTROL_SCHEDULES, as a fraction of the search's duration. */
const SHARE_OF_SEARCH_TIME = 0.03;

interface Search {
  schedules: number;
  elapsedMs: number;
  /** A sample of the search's failures, to rerun with separate module instances. */
  failed: readonly FoundFailure[];
}

export interface ModuleControl {
  /** The result of the reruns with separate module instances. Set only if it differs from the search's result. */
  outcome?: "passed" | "failed";
  /** A warning that the failures were, or may have been, caused by replicas sharing an npm package's state. */
  warning?: Warning;
}

const ADVICE = 'Add `environment: "node"` or "browser" to give each replica its own copy.';

/**
 * Reruns a few schedules with a separate instance of the user's modules for each replica. If the failed schedules still fail, it
 * reruns them with separate instances of the npm packages too.
 */
export async function runModuleControl(
  thread: PooledThread,
  ref: CrdtRef,
  { shard }: PlanWithDefaults,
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
    warning: warning(
      "converge: shared packages",
      `the replicas share the state of their ${shared}, which may cause this failure. ${ADVICE}`,
    ),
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
    if (!remaining)
      return {
        outcome: "passed",
        warning: warning("converge: shared packages", `the shared state is in the replicas' ${shared}.`),
      };
    return failed.some(({ oracle, index }) => oracle === remaining.oracle && index === remaining.index) ? {} : doubt();
  } catch {
    // The rerun is inconclusive: the user's file may be unable to load in a sandbox, for example because it starts a thread.
    return failed.length > 0 ? doubt() : {};
  }
}
