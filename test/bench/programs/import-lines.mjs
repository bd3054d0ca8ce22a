// A BullMQ worker whose job inserts LINE_COUNT rows, each with its own statement.
import { Worker } from "bullmq";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });

async function importLines({ data }) {
  for (let line = 0; line < Number(process.env.LINE_COUNT); line++)
    await pool.query("insert into lines values ($1, $2) on conflict do nothing", [data.id, line]);
}

new Worker("receipts", importLines, { connection: { url: process.env.REDIS_URL } });
