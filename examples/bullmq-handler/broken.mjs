import { Worker } from "bullmq";
import { charge, redis, withLock } from "./shop.mjs";

// BullMQ acknowledges the job after the lock is released. A redelivery then finds the lock free, and charges again.
async function handle(job) {
  if (!(await withLock(`lock:${job.id}`, () => charge(job.data)))) throw new Error("busy");
}

new Worker("payments", handle, { connection: redis });
