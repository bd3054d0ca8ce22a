import assert from "node:assert/strict";
import Queue from "bee-queue";
import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./worker.mjs", { count: 2 });
  await sim.run("1s");
  await sim.settle("1s");
  const producer = new Queue("mail", { redis: { url: sim.redis.url }, isWorker: false, getEvents: false });
  await producer.createJob({ to: "ada" }).save();
  await sim.sleep("30s");
  assert.ok(sim.messages.length > 0, "no worker does the job");
});
