import { Queue } from "bullmq";

await new Queue("mail", { connection: { url: process.env.REDIS_URL } }).add("mail", {});
process.exit();
