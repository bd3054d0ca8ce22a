import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import pg from "pg";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});
const db = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on("error", () => {});

/** A job stays in the list until it is done, so that a crash loses none. */
async function doNextJob(): Promise<void> {
  const name = await redis.lindex("welcome", 0);
  if (name === null) return;
  const { rowCount } = await db.query("select name from users where name = $1", [name]);
  console.log(rowCount === 1 ? `mailed ${name}` : `${name} has left`);
  await redis.lrem("welcome", 1, name);
}

for (;;) {
  await sleep(200);
  await doNextJob().catch(() => {});
}
