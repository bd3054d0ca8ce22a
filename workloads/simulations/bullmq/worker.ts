import { type Job, Worker } from "bullmq";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});

async function send(id: string, headers: Record<string, string>): Promise<void> {
  const response = await fetch(`https://mail.example/mails/${id}`, { method: "POST", headers });
  if (!response.ok) throw new Error(`the provider answered ${response.status}`);
}

/**
 * The broken version: if the worker dies or stalls between sending and recording the mail, BullMQ's retry sends it
 * again.
 */
async function sendUnlessNoted({ id = "" }: Job): Promise<void> {
  if (await redis.sismember("sent", id)) return;
  await send(id, {});
  await redis.sadd("sent", id);
}

const sendWithKey = ({ id = "" }: Job) => send(id, { "idempotency-key": id });

const worker = new Worker("mail", process.env.VERSION === "broken" ? sendUnlessNoted : sendWithKey, {
  connection: { url: process.env.REDIS_URL! },
  lockDuration: 3_000,
  stalledInterval: 3_000,
  // Raise BullMQ's limit on stalls, because by default a job fails permanently the second time that it stalls.
  maxStalledCount: 10,
});
worker.on("error", () => {});

process.on("SIGTERM", async () => {
  await worker.close();
  process.exit(0);
});
