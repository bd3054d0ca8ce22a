import { createServer } from "node:http";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function charge(order) {
  // Claim the order before charging it, so that a retry finds the claim.
  const isFirst = await redis.set(order, "claimed", "NX");
  if (isFirst) console.log(`charged ${order}`);
}

createServer(async ({ url }, response) => {
  await charge(url);
  response.end();
}).listen(process.env.PORT);
