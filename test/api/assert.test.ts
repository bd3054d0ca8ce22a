import { expect, test } from "vitest";
import { assertConverges, assertHolds } from "../../harness/api/assert.ts";
import { storedIn } from "../../harness/api/run-folder.ts";
import { UsageError } from "../../harness/core/errors.ts";
import { convergeResult, failedConvergeResult } from "../fixtures/results/converge-result.ts";
import { lockResult, oldLockResult, overlapFinding } from "../fixtures/results/lock-result.ts";

test("assertHolds and assertConverges accept a passing result, and assertConverges throws an AssertionError for a failing one", () => {
  assertHolds(lockResult());
  assertConverges(convergeResult());
  expect(() => assertConverges(failedConvergeResult())).toThrow(expect.objectContaining({ name: "AssertionError" }));
});

test.each([
  [{}, /^assertConverges expects a result of converge, but got an object of another kind\.$/],
  [null, /but got null\.$/],
  [undefined, /but got undefined\.$/],
  ["document", /but got a string\.$/],
  [[convergeResult()], /but got an array\.$/],
  [Promise.resolve(convergeResult()), /but got a promise: await it\.$/],
  [lockResult(), /but got one of the kind lock\.$/],
  [{ kind: "converge" }, /this one is incomplete: schema: expected "harness.result\/1" \(and \d+ more\)\.$/],
])("assertConverges rejects a value that is not a converge result, and says what it got: %o", (value, message) => {
  const judge = () => assertConverges(value as never);
  expect(judge).toThrow(UsageError);
  expect(judge).toThrow(message);
});

test("assertHolds rejects an unawaited promise, and names the results that it accepts", () => {
  expect(() => assertHolds(Promise.resolve(lockResult()) as never)).toThrow(
    "assertHolds expects a result of runLock, runMatrix or explore, but got a promise: await it.",
  );
});

test("the error from assertConverges keeps its actual, expected and operator fields, but turns off the test runner's diff", () => {
  expect(() => assertConverges(failedConvergeResult())).toThrow(
    expect.objectContaining({ actual: "no", expected: "yes", operator: "assertConverges", showDiff: false }),
  );
});

test("the error from assertHolds names the run's folder", () => {
  const failed = lockResult({ status: "failed", findings: [overlapFinding()] });
  expect(() => assertHolds(storedIn(failed, "/results/lock-1"))).toThrow(/Stored: .*results\/lock-1$/);
});

test("assertHolds judges a result that version 0.1 stored", () => {
  const failed = oldLockResult({ status: "failed", findings: [overlapFinding()] });
  expect(() => assertHolds(failed)).toThrow("set-nx did not hold");
});
