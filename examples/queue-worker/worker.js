import { Worker } from "bullmq";

async function sendReceipt({ data }) {
  const request = { method: "POST", body: JSON.stringify(data) };
  const response = await fetch("https://mail.example/send", request);
  if (!response.ok) throw new Error(`The mail API answered ${response.status}`);
}

const worker = new Worker("receipts", sendReceipt, { connection: { url: process.env.REDIS_URL } });
process.once("SIGTERM", () => worker.close().then(() => process.exit()));
