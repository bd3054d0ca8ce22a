// A control for definitions without `environment`, whose replicas share module-level variables. Sharing a clock or an id counter can hide a bug, or cause one.
import type { CrdtRef, DecidedPlan } from "../plan.ts";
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
  /** The numbers of some schedules that failed. */
  failed: readonly number[];
}

/** Repeats a few schedules with separate copies of the user's modules. Returns their outcome if it differs from the search's. */
export async function runModuleControl(
  thread: PooledThread,
  ref: CrdtRef,
  { shard }: DecidedPlan,
  { schedules, elapsedMs, failed }: Search,
): Promise<"passed" | "failed" | undefined> {
  const fails = async (first: number, count: number, untilMs?: number): Promise<boolean> =>
    (await thread.call("runChunk", { first, stride: shard.count, count, untilMs })).found.best.length > 0;
  try {
    if (!(await thread.call("separateModules", ref))) return undefined;
    for (const index of failed) if (await fails(index, 1)) return undefined;
    if (failed.length > 0) return "passed";
    if (await fails(shard.index, Math.min(schedules, MIN_CONTROL_SCHEDULES))) return "failed";
    const rest = Math.min(schedules, MAX_CONTROL_SCHEDULES) - MIN_CONTROL_SCHEDULES;
    const untilMs = absoluteNowMs() + SHARE_OF_SEARCH_TIME * elapsedMs;
    return (await fails(shard.index + MIN_CONTROL_SCHEDULES * shard.count, rest, untilMs)) ? "failed" : undefined;
  } catch {
    // A file that was not written for devices may not load on them, for example because it starts a thread. The control then shows nothing.
    return undefined;
  }
}
