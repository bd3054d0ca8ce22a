import { Queue } from "bullmq";

// Holdfast reads these retries from the source, and gives its test jobs the same.
const queue = new Queue("receipts", { connection: { url: process.env.REDIS_URL } });
await queue.add("receipts", { id: process.argv[2] }, { attempts: 5, backoff: 1_000 });
await queue.close();
