import { Worker } from "bullmq";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function sendInvoice({ id }) {
  if (await redis.exists(`invoice:${id}`)) return;
  console.log(`sent ${id}`);
  // Bug: after a crash here, BullMQ redelivers the job, and the invoice is sent again.
  await redis.set(`invoice:${id}`, "done");
}

new Worker("invoices", sendInvoice, { connection: redis.duplicate() }).on("error", () => {});
