// A BullMQ worker whose job sends a receipt, and adds a reminder with a delay of 2 s.
import { Queue, Worker } from "bullmq";

const connection = { url: process.env.REDIS_URL };
const queue = new Queue("receipts", { connection });

async function handle({ name, data }) {
  const request = { method: "POST", body: name, headers: { "Idempotency-Key": `${name}-${data.id}` } };
  const response = await fetch("https://api.resend.com/emails", request);
  if (!response.ok) throw new Error(`Resend answered ${response.status}`);
  const options = { jobId: `reminder-${data.id}`, delay: 2_000, attempts: 5, backoff: 1_000 };
  if (name !== "reminder") await queue.add("reminder", data, options);
}

const worker = new Worker("receipts", handle, { connection });
process.once("SIGTERM", () => worker.close().then(() => process.exit()));
