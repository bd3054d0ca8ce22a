import { Worker } from "bullmq";
import { Redis } from "ioredis";
import pg from "pg";
import * as inPostgres from "./once-postgres.mjs";
import * as inRedis from "./once-redis.mjs";

const { DATABASE_URL, REDIS_URL } = process.env;
const redis = new Redis(REDIS_URL, { maxRetriesPerRequest: null });
const once =
  process.argv[2] === "postgres"
    ? inPostgres.createOnce(new pg.Pool({ connectionString: DATABASE_URL }).on("error", console.error))
    : inRedis.createOnce(redis);

async function sendReceipt(order, signal) {
  const response = await fetch("https://api.postmarkapp.com/email", {
    method: "POST",
    body: JSON.stringify(order),
    signal,
  });
  if (!response.ok) throw new Error(`Status ${response.status}`);
}

const handle = ({ data }) => once(`receipt:${data.id}`, (signal) => sendReceipt(data, signal));
const worker = new Worker("receipts", handle, { connection: redis });
process.once("SIGTERM", () => worker.close().then(() => process.exit()));
