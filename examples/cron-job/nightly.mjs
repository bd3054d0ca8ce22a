import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function sendReport(dueMs) {
  if (await redis.exists(`report:${dueMs}`)) return;
  console.log("report sent");
  // Bug: by now, the other servers have passed the check too.
  await redis.set(`report:${dueMs}`, "done");
}

for (let dueMs = new Date().setHours(0, 51, 0, 0); ; dueMs = new Date(dueMs).setHours(24, 51)) {
  if (dueMs < Date.now()) continue;
  await sleep(dueMs - Date.now());
  await sendReport(dueMs);
}
