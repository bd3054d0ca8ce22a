import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import pg from "pg";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on("error", () => {}).on("connect", (client) => client.on("error", () => {}));

/**
 * The broken version: ids are assigned at INSERT but become visible at COMMIT, so the cursor can skip a lower id that
 * commits late.
 */
async function publishAfterCursor(db: pg.PoolClient): Promise<void> {
  const cursor = Number(await redis.get("cursor"));
  const { rows } = await db.query("select id, order_id from outbox where id > $1 order by id", [cursor]);
  for (const { id, order_id } of rows) await redis.multi().sadd("published", order_id).set("cursor", id).exec();
}

/** Commits an event's deletion only after publishing it. SKIP LOCKED keeps two relays from taking the same rows. */
async function publishAndDelete(db: pg.PoolClient): Promise<void> {
  await db.query("begin");
  const { rows } = await db.query(
    "delete from outbox where id in (select id from outbox for update skip locked) returning order_id",
  );
  for (const { order_id } of rows) await redis.sadd("published", order_id);
  await db.query("commit");
}

const publish = process.env.VERSION === "broken" ? publishAfterCursor : publishAndDelete;
for (;;) {
  await sleep(400);
  const db = await pool.connect().catch(() => undefined);
  // Passing an error to `release` closes the connection, which rolls back its transaction.
  if (db) db.release(await publish(db).catch((error) => error));
}
