import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});
const database = async (method: string) => (await fetch("http://database/price", { method })).text();

/**
 * The broken version: an update and its invalidation can happen between the read and the SET, which then caches a stale
 * price.
 */
async function fillBlindly(): Promise<string> {
  const price = await database("GET");
  await redis.set("price", price, "EX", 60);
  return price;
}

const FILL = `-- fill if the lease stands
if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("SET", KEYS[1], ARGV[2], "EX", 60) end`;

/**
 * Fills the cache only if this reader's lease is intact. Invalidation deletes the lease, so a stale price is never
 * cached.
 */
async function fillWithLease(): Promise<string> {
  const lease = `lease ${randomUUID()}`;
  await redis.set("price", lease, "PX", 1_000, "NX");
  const price = await database("GET");
  await redis.eval(FILL, 1, "price", lease, price);
  return price;
}

async function read(): Promise<string> {
  const cached = await redis.get("price");
  if (cached !== null && !cached.startsWith("lease")) return cached;
  return await (process.env.VERSION === "broken" ? fillBlindly() : fillWithLease());
}

async function raise(): Promise<string> {
  const price = await database("POST");
  await redis.del("price");
  return price;
}

createServer((request, response) => {
  (request.method === "GET" ? read() : raise()).then(
    (price) => response.end(price),
    () => response.writeHead(503).end(),
  );
}).listen(process.env.PORT);
