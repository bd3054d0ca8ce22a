import { expect, test } from "vitest";
import { mergeLongRunResults } from "../../../../../harness/lock/virtual/long-run.ts";
import type { LockResult } from "../../../../../harness/results/lock-schema.ts";
import type { Property } from "../../../../../harness/verdict/property.ts";
import { lockResult, overlapFinding } from "../../../../fixtures/results/lock-result.ts";
import { planOf } from "../checks/hand-written.ts";

const stop = { id: "f1", name: "worker-stop", targets: [], parameters: {}, trigger: { kind: "at", atMs: 0 } } as const;
const plan = { ...planOf(), rounds: [{ round: 1, order: [0], arrivals: [], faults: [stop] }] };
const unite = (parts: readonly LockResult[], interrupted?: string) =>
  mergeLongRunResults(parts, { plan, planned: 5, interrupted });
const jobs = { arm: "set-nx", name: "jobs" };
const partOf = (seed: number, row: Partial<Property> = { state: "held", tested: { jobs: 9 } }): LockResult => ({
  ...lockResult({ seed }),
  properties: [{ ...jobs, ...row } as Property],
});
const [first, second] = [partOf(1), partOf(2)];

test("a long simulation that is split into parts sums their metrics, and shows the first part's rounds", () => {
  const whole = unite([first, second]);
  const countsOf = ({ arms, bounds }: LockResult) => [
    ...arms.flatMap(({ jobs, acquire }) => [jobs.executed, jobs.duplicated, acquire.count]),
    bounds[0]!.faultWindows.n,
  ];
  expect(countsOf(whole)).toEqual(countsOf(first).map((count, index) => count + countsOf(second)[index]!));
  expect(whole).toMatchObject({ status: "passed", parts: { planned: 5, done: 2, shown: 1 }, faults: first.faults });
});

test("the report of a long simulation that is split into parts shows the part that failed", () => {
  const failed = {
    ...partOf(3, { state: "violated", message: "Twice." }),
    status: "failed" as const,
    findings: [overlapFinding()],
  };
  const { findings, faults } = failed;
  expect(unite([first, second, failed])).toMatchObject({ status: "failed", parts: { shown: 3 }, findings, faults });
});

test("a long simulation that is split into parts is UNKNOWN if one part is inconclusive", () => {
  const doubted = partOf(2, { state: "not tested", message: "A server did not answer." });
  expect(unite([first, doubted, second])).toMatchObject({
    status: "unknown",
    statusReason: "In part 2: A server did not answer.",
  });
});

test("a long simulation that is split into parts sums their no-lock baseline duplicates, which may then suffice for a verdict", () => {
  const weak = unite([{ ...first, power: { concurrentDuplicatesInControl: 3, faultWindows: 1, enough: false } }]);
  expect([weak.status, unite([weak, weak]).status]).toEqual(["unknown", "passed"]);
});

test("a long simulation that is interrupted between its parts does not pass", () => {
  expect(unite([first, second], "SIGINT").status).toBe("interrupted");
});
