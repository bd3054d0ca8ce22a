import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

// The program sends a message whenever its library completes its work. The simulation is generic, and targets no
// particular bug.
export default defineSimulation(async (sim) => {
  sim.spawn("./program.cjs");
  await sim.sleep("1s");
  await sim.run("15s");
  await sim.settle("20s");
  const before = sim.messages.length;
  await sim.sleep("10s");
  assert.ok(sim.messages.length > before, "the program does not work again after the faults");
});
