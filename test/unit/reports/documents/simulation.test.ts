import { expect, test } from "vitest";
import { counterexampleBlocks, simulationVerdict } from "../../../../reports/documents/simulation.ts";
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

test("the kinds of faults and a counterexample are given in the fault language", () => {
  const { counterexample, ...result } = simulationResult();
  const counts = { variants: 3, commands: 1, commandsCovered: 1, kinds: 1, kindsCovered: 1, branches: 1 };
  const covered = { ...counts, faults: ["redis-kill", "lose-reply", "of-tomorrow"] };
  expect(simulationVerdict({ ...result, status: "passed", covered }).reason).toContain(
    "The kinds of faults: redis-kill(emptied=no), lose-reply as reset-after-apply, of-tomorrow.",
  );
  const faults = [{ name: "redis-kill", ms: 30, at: counterexample.schedule.faults[0].at }];
  const [{ list }] = counterexampleBlocks({ ...counterexample, schedule: { seed: 7, faults } });
  expect(list.at(-1)).toBe("The schedule in the fault language: redis-kill(emptied=no, for=30ms)");
});
