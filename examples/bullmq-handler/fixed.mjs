import { Worker } from "bullmq";
import { charge, redis, withLock } from "./shop.mjs";

async function handle(job) {
  // withLock must throw if the lock is busy. BullMQ then retries a job that has `attempts`.
  await withLock(`lock:${job.id}`, async () => {
    if (await redis.exists(`done:${job.id}`)) return;
    await charge(job.data);
    await redis.set(`done:${job.id}`, 1, "EX", 86_400);
  });
}

new Worker("payments", handle, { connection: redis });
