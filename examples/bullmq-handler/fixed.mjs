import { DelayedError, Worker } from "bullmq";
import { redis, sendReceipt, withLock } from "./shop.mjs";

async function handle(job, token) {
  // Name the work. Job ids start at 1 in each queue, so they collide.
  const key = `receipt:${job.data.orderId}`;
  const wasFree = await withLock(`lock:${key}`, async () => {
    if (await redis.exists(`done:${key}`)) return;
    await sendReceipt(job.data);
    await redis.set(`done:${key}`, 1, "EX", 7 * 86_400);
  });
  if (wasFree) return;
  // Postpone the job. Errors would use up its attempts before a dead worker's lock expires.
  await job.moveToDelayed(Date.now() + 5_000, token);
  throw new DelayedError();
}

const worker = new Worker("receipts", handle, { connection: redis });
process.once("SIGTERM", () => worker.close().then(() => redis.quit()));
