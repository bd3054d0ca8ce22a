import { Worker } from "bullmq";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });

async function countSale({ data }) {
  // A script is atomic, so neither another worker nor a crash can come between its commands.
  const script = 'if redis.call("SADD", KEYS[1], ARGV[1]) == 1 then redis.call("INCR", KEYS[2]) end';
  await redis.eval(script, 2, "seen", "total", data.id);
}

const worker = new Worker("sales", countSale, { connection: redis });
process.once("SIGTERM", () => worker.close().then(() => redis.quit()));
