import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

// The only faults are delays, so every invalidation is delivered.
export default defineSimulation(
  async (sim) => {
    const [writer, reader] = sim.spawn("./cache.mjs", { count: 2 }).processes;
    await sim.sleep("1s");
    reader.send({}); // It subscribes at its first use.
    await sim.sleep("1s");
    writer.send({ set: "old" });
    await sim.sleep("1s");
    await sim.run(async () => {
      reader.send({});
      await sim.sleep(10);
      writer.send({ set: "new" });
      await sim.sleep("1s");
    });
    await sim.settle("60s");
    reader.send({});
    await sim.sleep("1s");
    assert.equal(sim.messages.at(-1).data, "new", "the reader keeps the old price");
  },
  { faults: ["delay-request", "delay-reply"] },
);
