import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function sendReport(dueMs) {
  // SET NX checks and claims in one command, so only one server wins.
  const isFirst = await redis.set(`report:${dueMs}`, "claimed", "NX");
  if (isFirst) console.log("report sent");
}

for (let dueMs = new Date().setHours(0, 51, 0, 0); ; dueMs = new Date(dueMs).setHours(24, 51)) {
  if (dueMs < Date.now()) continue;
  await sleep(dueMs - Date.now());
  await sendReport(dueMs);
}
