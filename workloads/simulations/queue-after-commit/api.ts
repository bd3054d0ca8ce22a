import { createServer } from "node:http";
import { Redis } from "ioredis";
import pg from "pg";

const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});
const isBroken = process.env.VERSION === "broken";

async function signUp(name: string): Promise<void> {
  const db = new pg.Client(process.env.DATABASE_URL).on("error", () => {});
  try {
    await db.connect();
    await db.query("begin");
    await db.query("insert into users (name) values ($1) on conflict do nothing", [name]);
    // The bug: a worker can take this job before the COMMIT, and then finds no user.
    if (isBroken) await redis.rpush("welcome", name);
    await db.query("commit");
  } finally {
    await db.end();
  }
  // The fix: enqueue after the COMMIT. If that fails, the client gets an error and can retry. To guarantee a job for
  // every COMMIT, see the simulation `outbox`.
  if (!isBroken) await redis.rpush("welcome", name);
}

createServer((request, response) => {
  signUp(request.url!.slice(1)).then(
    () => response.writeHead(201).end(),
    () => response.writeHead(503).end(),
  );
}).listen(process.env.PORT);
