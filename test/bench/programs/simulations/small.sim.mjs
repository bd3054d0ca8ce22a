import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./jobs.mjs", { count: 3 });
  // This invariant exists only to add its cost. It always holds, because a finding would end the timed search early.
  sim.always("an invariant that costs time", () => sim.exits.length < 1_000);
  await sim.run("2s");
});
