import { createServer } from "node:http";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on("error", () => {});

async function checkout() {
  // PostgreSQL locks the row, so each checkout sees the previous one's result.
  await pool.query("UPDATE stock SET pieces = pieces - 1");
}

createServer(async ({ method }, response) => {
  if (method === "POST") await checkout().catch(() => response.writeHead(500));
  response.end();
}).listen(process.env.PORT);
