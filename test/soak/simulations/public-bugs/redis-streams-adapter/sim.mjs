import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

// Redis keeps the stream under these faults, so a correct adapter loses no broadcast.
export default defineSimulation(
  async (sim) => {
    const [first] = sim.spawn("./server.mjs", { count: 2 }).processes;
    await sim.sleep("1s");
    sim.spawn("./client.mjs");
    await sim.sleep("3500ms");
    await sim.run(async () => {
      for (const news of [1, 2, 3]) {
        await sim.sleep(700);
        first.send(news);
      }
      await sim.sleep(500);
    });
    await sim.settle("20s");
    const received = new Set(sim.messages.map(({ data }) => data));
    assert.equal(received.size, 3, "a broadcast is lost");
  },
  { faults: ["reset", "reset-after-apply", "redis-kill(emptied=no)", "redis-restart"] },
);
