import { createServer } from "node:http";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function charge(order) {
  if (await redis.exists(order)) return;
  // The provider carries out only the first request with this key.
  const response = await fetch(process.env.API + order, { method: "POST", headers: { "Idempotency-Key": order } });
  if (!response.ok) throw new Error(`The payment API answered ${response.status}`);
  await redis.set(order, "paid");
}

const server = createServer(async ({ url }, response) => {
  await charge(url).catch(() => response.writeHead(503));
  response.end();
}).listen(process.env.PORT);
process.once("SIGTERM", () => server.close(() => redis.disconnect()));
