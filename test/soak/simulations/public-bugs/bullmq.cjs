const { Queue, Worker } = require("bullmq");

const connection = { host: process.env.REDIS_HOST, port: process.env.REDIS_PORT };
new Worker("mail", async ({ id }) => process.send(id), { connection }).on("error", () => {});
const queue = new Queue("mail", { connection }).on("error", () => {});
setInterval(() => queue.add("welcome", {}).catch(() => {}), 5_000);
