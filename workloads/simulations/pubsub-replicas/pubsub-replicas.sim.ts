import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(async (sim) => {
    const { processes } = sim.spawn("./replica.ts", { count: 3, env: { VERSION } });
    // Returns a replica's current counter value: the last one that it reported since its latest restart, or else 0.
    const shownBy = ({ name }: { name: string }): number => {
      const startMs = sim.exits.findLast(({ process }) => process === name)?.atMs ?? -1;
      return sim.messages.findLast(({ process, atMs }) => process === name && atMs > startMs)?.data ?? 0;
    };
    let likes = 0;
    sim.always("no like is counted twice", () => (sim.messages.at(-1)?.data ?? 0) <= likes);

    for (const replica of processes) {
      await sim.run("400ms");
      likes += 1;
      replica.send("like");
    }
    await sim.run("400ms");
    await sim.settle("8s");
    const values = processes.map(shownBy);
    assert.equal(new Set(values).size, 1, `the replicas show ${values.join(", ")}`);
  });

export default simulation("correct");
export const broken = simulation("broken");
