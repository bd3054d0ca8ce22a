// A head that tested much less than its base may lack a failure only because it did not look for it.
import type { CorrectnessChange } from "../../harness/results/compare-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { formatNumber } from "../format.ts";
import { locksToCompare } from "./series.ts";

export const EFFORT_GROUP = "tested";

/** The options with which the user sets how much a run tests. */
const SIZE_OPTIONS = ["schedules", "time", "duration", "rounds", "shard", "skipTests", "scenario"];

/** The least share of the base's effort that the head needs, if the user asked for another amount. */
const LEAST_SHARE = 0.5;
/** The same share for equal options. It is lower, because a busy machine slows a search that has a time limit. */
const LEAST_SHARE_WITH_SAME_OPTIONS = 0.25;

/** How much a run tested, by the name of the row that reports it. */
function measureEffort(result: RunResult): Record<string, number> {
  switch (result.kind) {
    case "lock":
      return {
        // A sweep chooses its own rates, so its number of jobs is a result.
        Jobs: result.sweep ? 0 : sum(locksToCompare(result), ({ jobs }) => jobs.offered),
        Trials: result.trials?.length ?? 0,
        Schedules: sum(result.explored ?? [], ({ schedules }) => schedules),
      };
    case "converge":
      return { Schedules: result.mode === "zoo" ? 0 : sum(result.crdts, ({ schedules }) => schedules) };
    case "explore":
      return { Schedules: result.tried.schedules };
    case "simulation":
      return { Schedules: result.schedules };
    case "app":
      return { Trials: result.trials?.length ?? 0 };
    case "matrix":
      return { Cells: result.cells.length };
    case "bench":
      return {};
  }
}

/** A blocking row for each kind of test of which the head ran only a fraction. */
export function listReducedEffort(base: RunResult, head: RunResult): CorrectnessChange[] {
  const hasSameOptions = SIZE_OPTIONS.every((key) => `${base.config[key]}` === `${head.config[key]}`);
  // A search ends early once it has found its failures.
  if (hasSameOptions && head.status === "failed") return [];
  const leastShare = hasSameOptions ? LEAST_SHARE_WITH_SAME_OPTIONS : LEAST_SHARE;
  const after = measureEffort(head);
  return Object.entries(measureEffort(base))
    .filter(([what, count]) => after[what]! < leastShare * count)
    .map(([what, count]) => ({
      change: "unknown",
      group: EFFORT_GROUP,
      what,
      base: formatNumber(count),
      head: formatNumber(after[what]),
      fails: false,
      blocks: true,
    }));
}
