// node-cron fires on every server, and the first server to set that day's key runs the job.
import { Redis } from "ioredis";
import cron from "node-cron";

const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
cron.schedule("51 0 * * *", async () => {
  const day = new Date().toISOString().slice(0, 10);
  if (await redis.set(`report:${day}`, "taken", "EX", 3600, "NX")) console.log("report sent");
});
