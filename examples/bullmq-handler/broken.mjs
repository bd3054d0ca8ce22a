import { Worker } from "bullmq";
import { redis, sendReceipt, withLock } from "./shop.mjs";

// BullMQ acknowledges the job after the lock is released. A redelivery then finds the lock free, and sends again.
async function handle(job) {
  if (!(await withLock(`lock:${job.id}`, () => sendReceipt(job.data)))) throw new Error("busy");
}

const worker = new Worker("receipts", handle, { connection: redis });
process.once("SIGTERM", () => worker.close().then(() => redis.quit()));
