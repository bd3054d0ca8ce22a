import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "bullmq";

const send = async ({ id }) => {
  await sleep(500);
  console.log(`sent ${id}`);
};
new Worker("mail", send, { connection: { url: process.env.REDIS_URL } }).on("error", () => {});
