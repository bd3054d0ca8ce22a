// bullmq 6.7.0: while Redis replies with OOM errors, a worker polls for jobs in a busy loop. It recovers once memory is
// available.
//   npm install bullmq@6.7.0 ioredis; node bullmq-spins-on-oom.mjs PORT_OF_AN_EMPTY_REDIS
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const redis = new Redis(connection);
await new Queue("mail", { connection }).add("welcome", {});

async function countScriptsInASecond() {
  await redis.config("RESETSTAT");
  await sleep(1_000);
  const calls = (await redis.info("commandstats")).matchAll(/^cmdstat_eval\w*:calls=(\d+)/gm);
  return [...calls].reduce((sum, [, count]) => sum + Number(count), 0);
}

await redis.config("SET", "maxmemory", 1);
new Worker("mail", async () => {}, { connection }).on("error", () => {});
await sleep(500);
const whileOutOfMemory = await countScriptsInASecond();
await redis.config("SET", "maxmemory", 0);
await sleep(500);
console.log(JSON.stringify({ whileOutOfMemory, afterwards: await countScriptsInASecond() }));
process.exit();
