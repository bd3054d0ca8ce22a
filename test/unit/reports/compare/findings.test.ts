import { expect, test } from "vitest";
import { changeRows } from "../../../../reports/summary/compare.ts";
import { appResult } from "../../../fixtures/results/app-result.ts";
import { compared } from "../../../fixtures/results/compare-result.ts";
import { simulationResult } from "../../../fixtures/results/simulation-result.ts";

const words = (base, head) =>
  changeRows({ ...compared(base, head, { paired: false }), metrics: [] }).map(({ word }) => word);

/** Its job was done twice with worker-stop. */
const app = appResult();
const passedApp = (trial = {}, state = "held") => ({
  ...app,
  status: "passed",
  findings: [],
  properties: app.properties!.map(({ name }) => ({ name, state, tested: {}, message: "" })),
  trials: app.trials!.map((one) => (one.fault ? { ...one, harm: undefined, ...trial } : one)),
});
const appWith = (finding) => ({ ...app, findings: app.findings.map((one) => ({ ...one, ...finding })) });

test.each([
  ["the fault struck without harm", passedApp(), ["Mended"]],
  ["only another fault ran", passedApp({ fault: "reset" }), ["Not tested there"]],
  ["the fault missed", passedApp({ struck: false }), ["Not tested there"]],
  ["the property was not tested", passedApp({}, "not tested"), ["Not tested there"]],
  ["it has another class", appWith({ class: "other" }), ["In both"]],
  ["another fault did the harm", appWith({ fault: "reset" }), ["New failure", "Mended"]],
])("a finding of a program, if in the head %s", (_, head, expected) => {
  expect(words(app, head)).toEqual(expected);
});

test("runs of a program with other choices of faults can be compared", () => {
  const head = { ...passedApp({ fault: "reset" }), config: { ...app.config, onlyFaults: ["reset"] } };
  expect(compared(app, head, { paired: false })).toMatchObject({ comparable: true, verdict: "inconclusive" });
});

const covered = (faults, kindsCovered = 2) => ({ faults, kinds: 2, kindsCovered });
/** Its third schedule found a violation with worker-kill. */
const search = { ...simulationResult(), covered: covered(["worker-kill", "reset"], 0) };
const passedSearch = (faults, more = {}) => ({
  ...search,
  ...{ status: "passed", counterexample: undefined, schedules: 50 },
  ...{ covered: covered(faults), struck: faults.map((name) => [name]), ...more },
});

test.each([
  ["the same search got further", passedSearch(["worker-kill", "reset"]), "Mended"],
  ["the same search ended before", passedSearch(["worker-kill", "reset"], { schedules: 2 }), "Not tested there"],
  ["the fault was not tried", passedSearch(["reset"]), "Not tested there"],
  ["an older result lacks the fault", passedSearch(["reset"], { struck: undefined }), "Not tested there"],
  ["the fault struck at each kind of command", passedSearch(["worker-kill"]), "Mended"],
  ["it struck at some", passedSearch(["worker-kill"], { covered: covered(["worker-kill"], 1) }), "Not tested there"],
])("a finding of a simulation, if in the head %s", (_, head, word) => {
  expect(words(search, head)).toEqual([word]);
});

test("a finding that the base did not test for fails the comparison, unless it is known", () => {
  const base = passedSearch(["reset"]);
  const row = { base: "not tested there", head: "violated" };
  expect(compared(base, search, { paired: false }).correctness).toMatchObject([{ ...row, fails: true }]);
  const known = [{ subject: search.simulation, property: search.counterexample!.property, outcome: "occurred" }];
  expect(compared(base, { ...search, known }, { paired: false }).correctness).toMatchObject([{ ...row, fails: false }]);
});
