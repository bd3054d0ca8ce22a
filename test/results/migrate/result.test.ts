import { expect, test } from "vitest";
import { migrateResult } from "../../../harness/results/migrate/result.ts";
import { parseResult } from "../../../harness/results/result-schema.ts";
import { appResult } from "../../fixtures/results/app-result.ts";
import { convergeResult } from "../../fixtures/results/converge-result.ts";
import { exploreResult } from "../../fixtures/results/explore-result.ts";
import { lockResult, oldLockResult } from "../../fixtures/results/lock-result.ts";

const baseline = { arm: "none", jobsPerSecond: 900 };
const lock = { arm: "mine", jobsPerSecond: 500 };

test.each([
  ["was measured before there was a warm-up", [baseline, lock], true],
  ["was measured after a warm-up", [baseline, { ...lock, sliceMs: 60 }], undefined],
  ["was not measured", undefined, undefined],
])("the migration marks a peak throughput as cold only if it had no warm-up (it %s)", (_, fullLoad, isCold) => {
  expect(migrateResult({ ...lockResult(), fullLoad }).fullLoadIsCold).toBe(isCold);
});

/** Reads a result that was stored without the named fields, at any depth. */
const readWithout = (result: object, ...names: string[]) =>
  parseResult(
    JSON.stringify(result, (name, value) => (names.includes(name) ? undefined : value)),
    "r.json",
  );

test.each([
  ["inside", "redelivery check"],
  ["after", "plain"],
])("an old lock result with --ack %s is read with the handler '%s'", (ack, handler) => {
  expect(readWithout({ ...oldLockResult(), config: { ack } })).toMatchObject({ plan: { handler }, limits: [] });
});

test("an old lock result's search is read with an empty property table", () => {
  const explored = [{ arm: "set-nx", schedules: 9, mistakes: [], command: "npx harness explore" }];
  expect(readWithout({ ...lockResult(), explored })).toMatchObject({ explored: [{ properties: [] }] });
});

test("an old lock search is read with no suspicions and no consequences", () => {
  const { suspicions, defects } = readWithout(exploreResult(), "suspicions", "consequences", "needsExactTiming");
  expect(suspicions).toEqual([]);
  expect(defects[0]).toMatchObject({ consequences: [], needsExactTiming: false });
});

test("an old app result is read with empty lists for those that it lacks", () => {
  const worker = { job: { calls: [], uncountedCalls: [], data: [] }, rows: [] };
  expect(readWithout({ ...appResult(), worker }, "limits", "outcomes", "output")).toMatchObject({
    limits: [],
    outcomes: [],
    output: [],
    worker: { job: { logs: [] } },
  });
});

test.each([
  [["DIVERGED"], 1],
  [["DIVERGED", "NOT-REPEATABLE"], 2],
])("an old converge result with the oracles %j is read with generator %i", (oracles, generator) => {
  expect(readWithout({ ...convergeResult(), oracles }, "generator")).toMatchObject({ generator });
});

test("a result that is too damaged to upgrade is refused with the name of the damaged field", () => {
  expect(() => readWithout(lockResult(), "plan")).toThrow(/^r\.json cannot be read as a result: plan is missing\./);
});
