import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { Redis } from "ioredis";
import pg from "pg";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on("error", () => {}).on("connect", (client) => client.on("error", () => {}));
const isBroken = process.env.VERSION === "broken";

const FILL = `-- fill if the lease stands
if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("SET", KEYS[1], ARGV[2], "EX", 60) end`;

/**
 * Fills the cache only if this reader's lease is intact. Invalidation deletes the lease, so a stale price is never
 * cached.
 */
async function read(): Promise<string> {
  const cached = await redis.get("price");
  if (cached !== null && !cached.startsWith("lease")) return cached;
  const lease = `lease ${randomUUID()}`;
  await redis.set("price", lease, "PX", 1_000, "NX");
  const { rows } = await pool.query("select price from products where id = 1");
  await redis.eval(FILL, 1, "price", lease, rows[0].price);
  return String(rows[0].price);
}

async function raise(): Promise<string> {
  const db = await pool.connect();
  let isCommitted = false;
  try {
    await db.query("begin");
    const { rows } = await db.query("update products set price = price + 1 where id = 1 returning price");
    // The bug: invalidating before COMMIT lets a concurrent reader cache the old row again.
    if (isBroken) await redis.del("price");
    await db.query("commit");
    isCommitted = true;
    if (!isBroken) await redis.del("price");
    return String(rows[0].price);
  } finally {
    // `release(true)` closes the connection, which rolls back an uncommitted transaction.
    db.release(!isCommitted);
  }
}

createServer((request, response) => {
  (request.method === "GET" ? read() : raise()).then(
    (price) => response.end(price),
    () => response.writeHead(503).end(),
  );
}).listen(process.env.PORT);
