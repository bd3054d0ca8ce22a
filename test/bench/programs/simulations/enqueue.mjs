import { Queue } from "bullmq";

const queue = new Queue("mail", { connection: { url: process.env.REDIS_URL } });
await queue.addBulk(Array.from({ length: 200 }, () => ({ name: "welcome", data: {} })));
await queue.close();
