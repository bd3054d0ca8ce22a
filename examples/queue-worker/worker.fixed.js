import { Worker } from "bullmq";

async function sendReceipt({ data }) {
  const request = { method: "POST", body: JSON.stringify(data) };
  request.headers = { "Idempotency-Key": `receipt-${data.id}` };
  const response = await fetch("https://api.resend.com/emails", request);
  if (!response.ok) throw new Error(`Status ${response.status}`);
}

const worker = new Worker("receipts", sendReceipt, { connection: { url: process.env.REDIS_URL } });
process.once("SIGTERM", () => worker.close().then(() => process.exit()));
