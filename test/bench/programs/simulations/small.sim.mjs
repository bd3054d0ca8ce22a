import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./jobs.mjs", { count: 3 });
  sim.always("no process fails", () => sim.exits.every(({ code }) => !code));
  await sim.run("2s");
});
