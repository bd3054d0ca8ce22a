import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./jobs.mjs", { count: 3 });
  // A process may crash under faults, and the search must not end at a finding.
  sim.always("no process crashes in a loop", () => sim.exits.length < 1_000);
  await sim.run("2s");
});
