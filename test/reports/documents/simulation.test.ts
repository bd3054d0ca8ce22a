// @module-tag gate

import { expect, test } from "vitest";
import { listDefects } from "../../../reports/defects/list.ts";
import { simulationVerdict } from "../../../reports/documents/simulation.ts";
import { junitReporter } from "../../../reports/junit.ts";
import { markdownReporter } from "../../../reports/markdown.ts";
import { describeCoverage } from "../../../reports/summary/coverage.ts";
import { terminalReporter } from "../../../reports/terminal/reporter.ts";
import { simulationResult } from "../../fixtures/results/simulation-result.ts";

const context = { width: 100, colour: false, folder: "/results/run", cwd: "/results", environment: {} };

test.each([
  [10, 4, "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of them."],
  [
    6,
    4,
    "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of 6 commands, and covered every kind of command.",
  ],
  [
    3,
    3,
    "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of 3 commands, and did not finish 1 kind of command.",
  ],
])(
  "a simulation report states that its search covered %i commands of %i kinds",
  (commandsCovered, kindsCovered, sentences) => {
    const covered = { variants: 29, commands: 10, commandsCovered, kinds: 4, kindsCovered, branches: 15 };
    expect(describeCoverage({ ...simulationResult(), status: "passed", counterexample: undefined, covered })).toEqual([
      `${sentences} It reached 15 different pairs of successive commands.`,
    ]);
  },
);

test("a simulation search that passed after only a few schedules warns that its coverage is low", () => {
  const covered = { variants: 29, commands: 10, commandsCovered: 0, kinds: 4, kindsCovered: 0, branches: 2 };
  const result = { ...simulationResult(), status: "passed", counterexample: undefined, covered };
  expect(simulationVerdict(result).reason).toBe(
    "Coverage is low: the search tried every fault at only 0 of 4 kinds of command. Increase --schedules.",
  );
  expect(simulationVerdict({ ...result, status: "unknown" }).reason).toBeUndefined();
});

test.each([
  [[1, 1], "1 schedule had one fault, 0 had two and 0 had three."],
  [[9, 1_200, 30, 20, 4, 1], "1,200 schedules had one fault, 30 had two, 20 had three, 5 had more and 9 had none."],
])("a simulation report counts the schedules by their number of faults: %j", (schedulesByFaults, sentence) => {
  const failed = { ...simulationResult(), schedulesByFaults };
  for (const result of [failed, { ...failed, status: "passed", counterexample: undefined }]) {
    expect(markdownReporter.onResult(result, context).files["report.md"]).toContain(sentence);
    expect(terminalReporter.onResult(result, context).stdout).not.toContain("had two");
    expect(junitReporter.onResult(result).files["junit.xml"]).toContain(sentence);
  }
});

test.each([
  [[1, 4], "No schedule had more than one fault."],
  [[1, 4, 1], undefined],
  [[1], undefined],
])("a passing simulation report warns if the search never combined faults: %j", (schedulesByFaults, reason) => {
  const passed = { ...simulationResult(), status: "passed", counterexample: undefined, schedulesByFaults };
  expect(simulationVerdict(passed).reason).toBe(reason);
});

test("a report introduces each race condition with its symptom and database rows, and shows the SQL of the first two", () => {
  const { counterexample, ...result } = simulationResult();
  const race = (action, place) => ({
    ...counterexample,
    property: "serializable",
    message: `${action} differs.\n- a: 1\n+ a: 2`,
    schedule: { seed: 1, faults: [], trial: [action] },
    steps: ["api-1 was held."],
    timeline: [{ atMs: 1, process: "api-1", kind: "command", text: `GET ${action}`, place }],
  });
  const further = [race("second", "api.js:3"), race("third", "api.js:9"), race("fourth", "api.js:12")];
  const found = { ...result, isApp: true, counterexample: race("first", "api.js:3"), further };
  const { stdout } = terminalReporter.onResult(found, context);
  expect(stdout).toContain("No fault is needed, only two concurrent requests. api-1 was held.");
  expect(stdout).toMatch(/1\) first differs.*- a: 1\n +\+ a: 2.*4\) fourth differs/s);
  expect(stdout).toContain("FAILED  4 defects");
  expect(stdout.match(/GET \w+/g)).toEqual(["GET first", "GET second"]);
});

test("a simulation report writes the tested faults and the counterexample in the fault language", () => {
  const { counterexample, ...result } = simulationResult();
  const counts = { variants: 3, commands: 1, commandsCovered: 1, kinds: 1, kindsCovered: 1, branches: 1 };
  const covered = { ...counts, faults: ["redis-kill(emptied=no)", "reset-after-apply", "of-tomorrow"] };
  expect(describeCoverage({ ...result, status: "passed", covered }).join(" ")).toContain(
    "The kinds of faults: redis-kill(emptied=no), reset-after-apply, of-tomorrow.",
  );
  const faults = [{ name: "redis-kill(emptied=no)", ms: 30, at: counterexample.schedule.faults[0].at }];
  const [{ details }] = listDefects({
    ...result,
    counterexample: { ...counterexample, schedule: { seed: 7, faults } },
  });
  expect(details).toContain("The schedule as a fault plan: redis-kill(emptied=no, for=30ms)");
});
