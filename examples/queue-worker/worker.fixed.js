import { Worker } from "bullmq";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function sendInvoice({ id }) {
  // Claim the invoice before sending it, so that a redelivery finds the claim.
  const isFirst = await redis.set(`invoice:${id}`, "claimed", "NX");
  if (isFirst) console.log(`sent ${id}`);
}

new Worker("invoices", sendInvoice, { connection: redis.duplicate() }).on("error", () => {});
