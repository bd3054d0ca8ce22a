import { Queue } from "bullmq";
import { defineSimulation } from "holdfast";

export default defineSimulation(async (sim) => {
  sim.spawn("./worker.mjs", { count: 2 });
  await new Queue("mail", { connection: { url: sim.redis.url } }).add("welcome", {});
  sim.always("a mail is sent at most once", () => sim.output.length <= 1);
  await sim.run("100s");
  await sim.settle("70s");
});
