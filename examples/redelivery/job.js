import { Worker } from "bullmq";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });

async function countSale({ data }) {
  // Bug: two workers with the same job can both pass this check.
  if (await redis.sismember("seen", data.id)) return;
  await redis.multi().sadd("seen", data.id).incr("total").exec();
}

const worker = new Worker("sales", countSale, { connection: redis });
process.once("SIGTERM", () => worker.close().then(() => redis.quit()));
