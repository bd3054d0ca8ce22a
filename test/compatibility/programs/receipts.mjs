// A worker that repeats its call on a redelivery, ignores an error status, and does not handle SIGTERM.
import { Worker } from "bullmq";

async function sendReceipt({ data }) {
  await fetch("https://mail.example/send", { method: "POST", body: JSON.stringify(data) });
}

new Worker("receipts", sendReceipt, { connection: { url: process.env.REDIS_URL } });
