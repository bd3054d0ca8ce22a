import { expect, test } from "vitest";
import type { MatrixCell } from "../../../../harness/results/matrix-schema.ts";
import type { RunResult } from "../../../../harness/results/result-schema.ts";
import { changeRows } from "../../../../reports/summary/compare.ts";
import { compared } from "../../../fixtures/results/compare-result.ts";
import { convergeResult, failedConvergeResult } from "../../../fixtures/results/converge-result.ts";
import { exploreResult } from "../../../fixtures/results/explore-result.ts";
import { lockResult, overlapFinding } from "../../../fixtures/results/lock-result.ts";
import { matrixResult } from "../../../fixtures/results/matrix-result.ts";

const search = (schedules: number, status: RunResult["status"] = "passed") => {
  const result = exploreResult();
  return { ...result, status, findings: [], defects: [], tried: { ...result.tried, schedules } };
};
const replicas = (schedules: number) =>
  convergeResult(failedConvergeResult().crdts.map((crdt) => ({ ...crdt, schedules, failed: {}, failures: [] })));
const matrix = (verdict: MatrixCell["verdict"]) => {
  const result = matrixResult();
  return { ...result, cells: [{ ...result.cells[0]!, lock: "set-nx", verdict }] };
};
const lock = lockResult();
const brokenLock = lockResult({ status: "failed", findings: [overlapFinding()] });
const shortLock = { ...lock, arms: lock.arms.map((arm) => ({ ...arm, rounds: arm.rounds.slice(1) })) };

test.each<[string, string, RunResult, RunResult]>([
  ["a long search", "Mended", exploreResult(), search(1e6)],
  ["a short search", "Not tested there", exploreResult(), search(0)],
  ["an interrupted search", "Not tested there", exploreResult(), search(1e6, "interrupted")],
  ["a search that still has the finding", "Not tested there", exploreResult(), { ...exploreResult(), defects: [] }],
  ["many schedules of replicas", "Mended", failedConvergeResult(), replicas(1e9)],
  ["few schedules of replicas", "Not tested there", failedConvergeResult(), replicas(0)],
  ["another data type", "Not tested there", failedConvergeResult(), convergeResult()],
  ["a lock without a verdict", "Not tested there", brokenLock, { ...lock, status: "unknown" }],
  ["a lock with fewer rounds", "Not tested there", brokenLock, shortLock],
  ["a lock with fewer parts", "Not tested there", { ...brokenLock, parts: { planned: 9, done: 5, shown: 5 } }, lock],
  ["a cell without a verdict", "Not tested there", matrix("broke"), matrix("unknown")],
])("a failure of the base, against %s: %s", (_, word, base, head) => {
  const result = compared(base, head, { paired: false, strict: true });
  expect(new Set(changeRows({ ...result, metrics: [] }).map((row) => row.word))).toEqual(new Set([word]));
  if (word === "Not tested there") expect(result.status).toBe("unknown");
});

test("a cell that never broke is not mended", () => {
  expect(compared(matrix("unknown"), matrix("held")).correctness).toEqual([]);
  expect(compared(matrix("held"), matrix("unknown")).correctness).toMatchObject([{ change: "unknown" }]);
});

test.each<[string, string, RunResult]>([
  ["explore", "unknown", search(1)],
  ["converge", "unknown", convergeResult()],
  ["lock", "passed", lock],
])("a head of %s without a verdict is %s, and never passes with --strict", (_, status, base) => {
  const head = { ...base, status: "unknown" as const };
  expect(compared(base, head, { paired: false })).toMatchObject({ verdict: "inconclusive", status });
  expect(compared(base, head, { paired: false, strict: true }).status).toBe("unknown");
});
