import { createServer } from "node:http";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});

async function charge(order) {
  if (await redis.exists(order)) return;
  const response = await fetch(process.env.API + order, { method: "POST" });
  if (!response.ok) throw new Error(`The payment API answered ${response.status}`);
  // Bug: after a crash here, the client's retry charges the order again.
  await redis.set(order, "paid");
}

const server = createServer(async ({ url }, response) => {
  await charge(url).catch(() => response.writeHead(503));
  response.end();
}).listen(process.env.PORT);
process.once("SIGTERM", () => server.close(() => redis.disconnect()));
