import { expect, test } from "vitest";
import { addMissingPropertyResults } from "../../../harness/results/migrate/property-table.ts";
import { verdictOf } from "../../../harness/verdict/verdict.ts";
import { appResult } from "../../fixtures/results/app-result.ts";
import { convergeResult, failedConvergeResult, zooResult } from "../../fixtures/results/converge-result.ts";
import { exploreResult } from "../../fixtures/results/explore-result.ts";
import { oldLockResult, overlapFinding, shortLeaseTrial } from "../../fixtures/results/lock-result.ts";
import { passedLock } from "../../fixtures/results/with-properties.ts";

const failedLock = () =>
  oldLockResult({ status: "failed", locks: ["set-nx", "my-lock"], findings: [overlapFinding()] });

test.each([
  ["a passed lock", oldLockResult],
  ["a failed lock", failedLock],
  ["a lock without a verdict", () => oldLockResult({ status: "unknown" })],
  ["a search", exploreResult],
  ["a program", () => ({ ...appResult(), properties: undefined })],
  ["replicas that converge", convergeResult],
  ["replicas that do not", failedConvergeResult],
])("the migrated property table of %s agrees with the stored verdict", (_, make) => {
  const stored = make();
  expect(stored.properties).toBeUndefined();
  expect(verdictOf(addMissingPropertyResults(stored).properties)).toBe(stored.status);
});

test("migration of old results skips those of converge --zoo and results that already have a property table", () => {
  for (const result of [passedLock(), zooResult()]) expect(addMissingPropertyResults(result)).toBe(result);
});

test("migrating an old result fails only the lock with the finding, and passes the others only if the no-lock baseline had enough duplicates", () => {
  const states = (result) =>
    addMissingPropertyResults(result).properties.flatMap(({ arm, name, state }) =>
      name === "exclusion" ? [`${arm} ${state}`] : [],
    );
  const result = failedLock();
  expect(states(result)).toEqual(["set-nx violated", "my-lock held"]);
  expect(states({ ...result, power: { ...result.power, enough: false } })).toEqual([
    "set-nx violated",
    "my-lock not tested",
  ]);
});

test("migrating an old result lists a failure that no lock can prevent as not guaranteed", () => {
  const { properties, limits } = addMissingPropertyResults(
    oldLockResult({ findings: [{ ...overlapFinding(), inherent: true }] }),
  );
  expect([verdictOf(properties), limits.length]).toEqual(["passed", 1]);
});

test("migrating an old result adds the lease expiry caveat for a lock without fencing", () => {
  const limits = (change) =>
    addMissingPropertyResults({ ...oldLockResult(), trials: [{ ...shortLeaseTrial, ...change }] }).limits;
  expect(limits({})[0].message).toMatch(/Renew the lock while the job runs, and use fencing tokens\.$/);
  expect(limits({ renewed: true })[0].message).toMatch(/\. Use fencing tokens\.$/);
  expect(limits({ fenced: true })).toEqual([]);
});

test("migrating an old result turns a defect found in virtual time into a warning, unless real processes reproduced it", () => {
  const explored = [{ arm: "set-nx", schedules: 9, mistakes: ["It hung"], command: "npx harness explore" }];
  const warnings = (verdict) => {
    const trials = [{ ...shortLeaseTrial, verdict, defect: { tag: "", title: "It hung" } }];
    return addMissingPropertyResults({ ...oldLockResult(), warnings: [], explored, trials }).warnings;
  };
  expect(warnings("unknown")).toEqual(["In virtual time, set-nx had a defect: It hung."]);
  expect(warnings("held")).toEqual([
    "In virtual time, set-nx had a defect that was not seen on real processes: It hung.",
  ]);
  expect(warnings("broke")).toEqual([]);
});
