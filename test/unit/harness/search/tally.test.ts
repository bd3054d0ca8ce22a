import { expect, test } from "vitest";
import { NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY } from "../../../../harness/search/properties.ts";
import { SearchResultAggregator } from "../../../../harness/search/tally.ts";
import { observed } from "./fake-runs.ts";

function tallied(...runs) {
  const tally = new SearchResultAggregator();
  for (const run of runs) tally.add(observed(run));
  return tally;
}

const held = (name, schedules) => ({ name, state: "held", tested: { schedules } });
const violation = { property: "paid once", message: "Twice.\n \n+ 2\n- 1", atMs: 1 };
const violated = { name: "paid once", state: "violated", message: "Twice.", evidence: ["+ 2", "- 1"] };

test("a property counts each run that checked it, and built-in properties are listed last", () => {
  const tally = tallied(
    { checked: [NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY, "paid once"] },
    {},
    { checked: [RUNS_TO_END_PROPERTY] },
  );
  expect(tally.properties()).toEqual([held("paid once", 2), held(NO_CRASH_PROPERTY, 1), held(RUNS_TO_END_PROPERTY, 3)]);
});

test("a run that stops at a violation counts neither as a pass nor as completed", () => {
  const tally = tallied(
    { checked: ["other", "paid once", RUNS_TO_END_PROPERTY] },
    { checked: ["other", "paid once", RUNS_TO_END_PROPERTY], violation },
  );
  expect(tally.properties()).toEqual([held("other", 2), held("paid once", 1), held(RUNS_TO_END_PROPERTY, 1)]);
});

test("if a violation stops the search, no property passes, and the user's other properties are listed as not tested", () => {
  const tally = tallied(
    { checked: ["other", "paid once", RUNS_TO_END_PROPERTY], situations: { retry: true } },
    { violation },
  );
  expect(tally.properties(violation)).toEqual([violated]);
  expect(tally.nameUnfinished(violation)).toEqual([expect.stringContaining('the other properties ("other", "retry")')]);
});

test("schedules are counted by the number of injected faults", () => {
  const withFaults = (count) => ({ struck: Array(count).fill({ name: "reset" }) });
  expect(tallied(...[0, 1, 3, 1].map(withFaults)).schedulesByFaults).toEqual([1, 2, 0, 1]);
});

test("a run that needs an unsimulated feature passes no property, and the first reason is kept", () => {
  expect(tallied({}, { gap: "No UDP." }, { gap: "No TLS." }, {}).properties()).toEqual([
    held("paid once", 2),
    { name: RUNS_TO_END_PROPERTY, state: "not tested", message: "No UDP." },
  ]);
});

test("a sim.sometimes condition must be reached once, unless a violation ended the search", () => {
  const [missed, reached] = [false, true].map((retry) => ({ checked: [], situations: { retry } }));
  expect(tallied(missed, reached, reached, missed).properties()).toEqual([held("retry", 2)]);
  expect(tallied(missed).properties()).toMatchObject([{ name: "retry", state: "not tested" }]);
  expect(tallied(missed).properties(violation)).toEqual([violated]);
});

test("a violated property stays violated even if it was marked as not tested", () => {
  const tally = tallied({ checked: [] });
  tally.markUntested("paid once", "Unsure.");
  expect(tally.properties(violation)).toEqual([violated]);
});

test("a simulation that ran to its end and asserted nothing gets a warning", () => {
  expect(tallied({ checked: [RUNS_TO_END_PROPERTY, NO_CRASH_PROPERTY] }).warnings()).toEqual([
    expect.stringContaining("neither sim.always"),
  ]);
  expect(tallied({}).warnings()).toEqual([]);
  expect(tallied({ gap: "No UDP." }).warnings()).toEqual([]);
});

test("up to three distinct crashes after faults are reported", () => {
  expect(tallied({ crashes: ["a", "a", "b"] }, { crashes: ["c", "d"] }).warnings()).toEqual(
    ["a", "b", "c"].map((crash) => `After a fault, ${crash}`),
  );
});
