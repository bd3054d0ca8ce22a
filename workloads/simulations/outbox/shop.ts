import pg from "pg";

// The order and its event are committed together, or not at all.
const db = new pg.Client(process.env.DATABASE_URL).on("error", () => {});
await db.connect();
await db.query("begin");
const { rows } = await db.query("insert into orders default values returning id");
await db.query("insert into outbox (order_id) values ($1)", [rows[0].id]);
await db.query("commit");
await db.end();
