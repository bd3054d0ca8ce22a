/** `holdfast/assert`: assertions for node:test and other test runners. */
import { AssertionError } from "node:assert";
import type { ConvergeResult } from "../results/converge-schema.ts";
import {
  type AssertionOutcome,
  type HoldResult,
  holdResults,
  judgeConvergence,
  judgeHold,
  resultOf,
} from "./assertions.ts";

/**
 * Throws an `AssertionError` with the findings and their evidence unless the lock held.
 * It also throws if the run has no verdict, for example because there were no faults.
 * @param name if the run had several locks: the lock to judge
 * @throws UsageError if the value is not such a result
 * @example
 * assertHolds(await explore({ lock: "./lock.ts", call: "withLock(name, ttlMs, work)" }));
 */
export function assertHolds(result: HoldResult, name?: string): void {
  const judged = resultOf(result, { judge: "assertHolds", ...holdResults });
  assertYes(judgeHold(judged, name), assertHolds);
}

/**
 * Throws an `AssertionError` with the counterexample, unless the replicas converged to the right value.
 * @param name if the run had several data types: the type to judge
 * @throws UsageError if the value is not such a result
 * @example
 * assertConverges(await converge({ crdt: "./notes.replicas.ts" }));
 */
export function assertConverges(result: ConvergeResult, name?: string): void {
  const judged = resultOf(result, { judge: "assertConverges", kinds: ["converge"], makers: "converge" });
  assertYes(judgeConvergence(judged, name), assertConverges);
}

function assertYes({ verdict, message }: AssertionOutcome, caller: (...args: never[]) => void): void {
  if (verdict === "yes") return;
  const error = new AssertionError({
    message,
    actual: verdict,
    expected: "yes",
    operator: caller.name,
    stackStartFn: caller,
  });
  // Test runners would show `actual` and `expected` as if they were the user's data.
  throw Object.assign(error, { showDiff: false });
}
