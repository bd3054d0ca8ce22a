import { Queue } from "bullmq";
import { redis } from "./shop.mjs";

const queue = new Queue("payments", { connection: redis });
await queue.add(
  "charge",
  { orderId: process.argv[2], cents: 500 },
  { attempts: 3, backoff: { type: "exponential", delay: 1_000 } },
);
await queue.close();
redis.disconnect();
