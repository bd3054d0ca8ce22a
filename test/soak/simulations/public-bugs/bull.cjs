const Queue = require("bull");

const queue = new Queue("mail", process.env.REDIS_URL).on("error", () => {});
queue.process(async ({ id }) => process.send(id));
setInterval(() => queue.add({}).catch(() => {}), 5_000);
