import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(async (sim) => {
    sim.spawn("./node.ts", { count: 3, env: { VERSION } });
    const log = () => sim.messages.map(({ data }) => data).sort((a, b) => a.position - b.position);
    sim.always("no leader writes after its successor", () => {
      let newest = 0;
      for (const { term } of log()) {
        if (term < newest) assert.fail(`the leader of term ${term} wrote after that of term ${newest}`);
        newest = term;
      }
    });
    sim.sometimes("another leader is elected", () => sim.messages.at(-1)?.data.term > 1);

    await sim.run("3s");
    const before = sim.messages.length;
    await sim.settle("8s");
    assert.ok(sim.messages.length > before, "nobody leads after the faults");
  });

export default simulation("correct");
export const broken = simulation("broken");
