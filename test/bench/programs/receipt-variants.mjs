// Variants of the fixed worker in examples/queue-worker. The argument names one.
import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";

const variant = process.argv[2];
const connection = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });

async function send({ name, data }) {
  const request = { method: "POST", body: name, headers: { "Idempotency-Key": `${name}-${data.id}` } };
  const response = await fetch("https://api.resend.com/emails", request);
  if (!response.ok) throw new Error(`Resend answered ${response.status}`);
}

const handlers = {
  "frequent-checks": send,
  async "follow-up"(job) {
    await send(job);
    const options = { jobId: `reminder-${job.data.id}`, delay: 2_000, attempts: 3 };
    if (job.name !== "reminder") await new Queue("receipts", { connection }).add("reminder", job.data, options);
  },
  async "marks-first"({ data }) {
    if (await connection.set(`done:${data.id}`, 1, "NX")) await connection.incrby(`balance:${data.id}`, 10);
  },
};

const stalledInterval = variant === "frequent-checks" ? 2_000 : 30_000;
const worker = new Worker("receipts", handlers[variant], { connection, stalledInterval });
process.once("SIGTERM", () => worker.close().then(() => process.exit()));
