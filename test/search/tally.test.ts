import { expect, test } from "vitest";
import { NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY } from "../../harness/search/properties.ts";
import { SearchResultAggregator } from "../../harness/search/tally.ts";
import { observed } from "./fake-runs.ts";

function tallied(...runs) {
  const tally = new SearchResultAggregator();
  for (const run of runs) tally.add(observed(run));
  return tally;
}

const held = (name, schedules) => ({ name, state: "held", tested: { schedules } });
const violation = { property: "paid once", message: "Twice.\n \n+ 2\n- 1", atMs: 1 };
const violated = { name: "paid once", state: "violated", message: "Twice.", evidence: ["+ 2", "- 1"] };

test("a simulation search counts the schedules that checked each property, and lists built-in properties last", () => {
  const tally = tallied(
    { checked: [NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY, "paid once"] },
    {},
    { checked: [RUNS_TO_END_PROPERTY] },
  );
  expect(tally.properties()).toEqual([held("paid once", 2), held(NO_CRASH_PROPERTY, 1), held(RUNS_TO_END_PROPERTY, 3)]);
});

test("a simulated schedule that stops at a violation does not count as passing that property, or as running to its end", () => {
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

test("a simulation search counts its schedules by how many faults each injected", () => {
  const withFaults = (count) => ({ struck: Array(count).fill({ name: "reset" }) });
  expect(tallied(...[0, 1, 3, 1].map(withFaults)).schedulesByFaults).toEqual([1, 2, 0, 1]);
});

test("a schedule that needs a feature that cannot be simulated passes no property, and the first such feature is given as the reason", () => {
  expect(tallied({}, { gap: "No UDP." }, { gap: "No TLS." }, {}).properties()).toEqual([
    held("paid once", 2),
    { name: RUNS_TO_END_PROPERTY, state: "not tested", message: "No UDP." },
  ]);
});

test("a sim.sometimes condition is reported as not tested if no schedule made it true, unless a violation ended the search", () => {
  const [missed, reached] = [false, true].map((retry) => ({ checked: [], situations: { retry } }));
  expect(tallied(missed, reached, reached, missed).properties()).toEqual([held("retry", 2)]);
  expect(tallied(missed).properties()).toMatchObject([{ name: "retry", state: "not tested" }]);
  expect(tallied(missed).properties(violation)).toEqual([violated]);
});

test("a simulation search reports a violated property as violated even if it was also marked as not tested", () => {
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

test("a simulation search warns of up to three distinct process crashes that followed faults", () => {
  expect(tallied({ crashes: ["a", "a", "b"] }, { crashes: ["c", "d"] }).warnings()).toEqual(
    ["a", "b", "c"].map((crash) => `After a fault, ${crash}`),
  );
});
