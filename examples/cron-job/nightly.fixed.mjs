import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function sendReport(name) {
  if (await redis.exists(name)) return;
  // Every server may try, so none is a single point of failure. The provider sends one mail for each key.
  const response = await fetch(`${process.env.API}/reports`, { method: "POST", headers: { "Idempotency-Key": name } });
  if (!response.ok) throw new Error(`The mail API answered ${response.status}`);
  await redis.set(name, "sent", "EX", 7 * 86_400);
}

async function retry(work, attempts = 10) {
  try {
    await work();
  } catch (error) {
    console.error(error);
    if (attempts > 1) await sleep(5_000).then(() => retry(work, attempts - 1));
  }
}

for (let dueMs = new Date().setHours(0, 51, 0, 0); ; dueMs = new Date(dueMs).setHours(24, 51)) {
  // A server that starts shortly after the report was due catches up.
  if (dueMs < Date.now() - 600_000) continue;
  await sleep(Math.max(0, dueMs - Date.now()));
  await retry(() => sendReport(`report:${dueMs}`));
}
