import { expect, test } from "vitest";
import { simulationVerdict } from "../../../../reports/documents/simulation.ts";
import { simulationResult } from "../../../fixtures/results/simulation-result.ts";

test.each([
  [10, 4, "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of them."],
  [
    6,
    4,
    "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of 6 commands, and left out no kind of command.",
  ],
  [
    3,
    3,
    "Without faults, the processes send 10 commands during sim.run. The search tried 29 faults at each of 3 commands, and did not finish 1 kind of command.",
  ],
])("a search that covered %i commands of %i kinds says so", (commandsCovered, kindsCovered, sentences) => {
  const covered = { variants: 29, commands: 10, commandsCovered, kinds: 4, kindsCovered, branches: 15 };
  const { reason } = simulationVerdict({ ...simulationResult(), status: "passed", counterexample: undefined, covered });
  expect(reason).toBe(`${sentences} It reached 15 different pairs of successive commands.`);
});
