import Queue from "bee-queue";

const queue = new Queue("mail", { redis: { url: process.env.REDIS_URL }, activateDelayedJobs: true });
queue.on("error", () => {});
queue.checkStalledJobs(5_000, () => {});
queue.process(async (job) => process.send(job.data));
