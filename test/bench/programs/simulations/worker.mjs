import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "bullmq";

const send = async ({ id }) => {
  await sleep(500);
  console.log(`sent ${id}`);
};
const concurrency = Number(process.env.JOBS_PER_WORKER ?? 1);
new Worker("mail", send, { concurrency, connection: { url: process.env.REDIS_URL } }).on("error", () => {});
