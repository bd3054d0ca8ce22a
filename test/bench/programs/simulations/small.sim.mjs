import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./jobs.mjs", { count: 3 });
  // This only adds the cost of an invariant. It always holds, because a finding would end the timed search.
  sim.always("an invariant that costs time", () => sim.exits.length < 1_000);
  await sim.run("2s");
});
