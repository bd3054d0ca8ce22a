// Each server declares the same job scheduler when it starts.
import { Queue, Worker } from "bullmq";

const connection = { host: process.env.REDIS_HOST, port: Number(process.env.REDIS_PORT) };
const queue = new Queue("report", { connection }).on("error", () => {});
await queue.upsertJobScheduler("nightly", { pattern: "51 0 * * *" });
const worker = new Worker("report", async () => console.log("report sent"), { connection }).on("error", () => {});
process.on("SIGTERM", () => worker.close().finally(() => process.exit(0)));
