import { expect, test } from "vitest";
import { appResult } from "../fixtures/results/app-result.ts";
import { changeRows, compared } from "../fixtures/results/compare-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

const words = (base, head) =>
  changeRows({ ...compared(base, head, { paired: false }), metrics: [] }).map(({ word }) => word);

/** A `harness app` result in which a job ran twice under worker-stop. */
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
  ["the fault struck without harm", passedApp(), ["better"]],
  ["only another fault ran", passedApp({ fault: "reset" }), ["unclear"]],
  ["the fault missed", passedApp({ struck: false }), ["unclear"]],
  ["the property was not tested", passedApp({}, "not tested"), ["unclear"]],
  ["it has another class", appWith({ class: "other" }), ["same"]],
  ["another fault did the harm", appWith({ fault: "reset" }), ["worse", "better"]],
])(
  "a comparison classifies a harness app finding of the base run as fixed, not tested or still present (in the head run, %s)",
  (_, head, expected) => {
    expect([...new Set(words(app, head))]).toEqual(expected);
  },
);

test("app runs with different fault selections are comparable", () => {
  const head = { ...passedApp({ fault: "reset" }), config: { ...app.config, onlyFaults: ["reset"] } };
  expect(compared(app, head, { paired: false })).toMatchObject({ comparable: true, verdict: "inconclusive" });
});

const covered = (faults, kindsCovered = 2) => ({ faults, kinds: 2, kindsCovered });
/** A search result whose third schedule found a violation under worker-kill. */
const search = { ...simulationResult(), covered: covered(["worker-kill", "reset"], 0) };
const passedSearch = (faults, more = {}) => ({
  ...search,
  status: "passed",
  counterexample: undefined,
  schedules: 50,
  covered: covered(faults),
  struck: faults.map((name) => [name]),
  ...more,
});

test.each([
  ["the same search got further", passedSearch(["worker-kill", "reset"]), "better"],
  ["the same search ended before", passedSearch(["worker-kill", "reset"], { schedules: 2 }), "unclear"],
  ["the fault was not tried", passedSearch(["reset"]), "unclear"],
  ["an older result lacks the fault", passedSearch(["reset"], { struck: undefined }), "unclear"],
  ["the fault struck at each kind of command", passedSearch(["worker-kill"]), "better"],
  ["it struck at some", passedSearch(["worker-kill"], { covered: covered(["worker-kill"], 1) }), "unclear"],
])(
  "a comparison reports a simulation finding of the base run as fixed only if the head run retested it (in the head run, %s)",
  (_, head, word) => {
    expect(words(search, head)).toEqual([word]);
  },
);

test("a head finding that the base run did not test for fails the comparison, unless it is accepted as known", () => {
  const base = passedSearch(["reset"]);
  const row = { base: "not tested there", head: "violated" };
  expect(compared(base, search, { paired: false }).correctness).toMatchObject([{ ...row, fails: true }]);
  const known = [{ subject: search.simulation, property: search.counterexample!.property, outcome: "occurred" }];
  expect(compared(base, { ...search, known }, { paired: false }).correctness).toMatchObject([{ ...row, fails: false }]);
});

const rows = (base, head) => compared(base, head, { paired: false }).correctness;

test("a comparison lists each finding once, with its state in the base and the head run", () => {
  const row = { group: "app", what: '"exactly once" (duplicates) with worker-stop', fails: false };
  const twice = { ...app, findings: [...app.findings, ...app.findings] };
  const moved = (result) => ({ ...result, program: ["node", "head/worker.js"] });
  expect(rows(twice, moved(app))).toEqual([{ ...row, change: "remained", base: "violated", head: "violated" }]);
  expect(rows(app, passedApp())).toEqual([{ ...row, change: "vanished", base: "violated", head: "none" }]);
  const known = [{ subject: "node worker.js", property: "exactly once", outcome: "occurred" }];
  expect(rows(passedApp(), { ...app, known })).toEqual([
    { ...row, change: "appeared", base: "none", head: "violated", fails: true },
  ]);
});

test("in a comparison, a finding is not new if only the head run needs a fault for it, but is new if only the head run shows it without one", () => {
  const anyFault = appWith({ fault: null });
  expect(rows(anyFault, app)).toMatchObject([{ change: "remained" }]);
  expect(rows(app, anyFault)).toMatchObject([{ change: "remained" }, { change: "appeared" }]);
});

test("a comparison matches simulations by name, unless each run has only one", () => {
  const named = (simulation, result) => ({ ...result, simulation });
  const passed = passedSearch(["worker-kill"]);
  const suite = (...simulations) => ({ ...search, simulations });
  expect(rows(named("a", search), named("b", passed))).toMatchObject([{ group: "a", change: "vanished" }]);
  expect(rows(named("a", passed), named("b", search))).toMatchObject([{ group: "b", base: "none" }]);
  expect(rows(suite(named("a", search), named("b", passed)), suite(named("b", search)))).toMatchObject([
    { group: "a", change: "unknown" },
    { group: "b", change: "appeared", base: "none" },
  ]);
  expect(rows(suite(named("b", search)), suite(named("a", search), named("b", passed)))).toMatchObject([
    { group: "b", change: "vanished" },
    { group: "a", change: "appeared", base: "not tested there" },
  ]);
});
