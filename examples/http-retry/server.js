import { createServer } from "node:http";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function charge(order) {
  if (await redis.exists(order)) return;
  console.log(`charged ${order}`);
  // Bug: after a crash here, the client's retry charges the order again.
  await redis.set(order, "done");
}

createServer(async ({ url }, response) => {
  await charge(url);
  response.end();
}).listen(process.env.PORT);
