import type { Template } from "./templates.ts";

export const SCENARIO_FOLDER = "scenario";
export const SCENARIO_COMMAND =
  "npx harness app --virtual --postgres schema.sql --scenario coupon.scenario.mjs -- node server.mjs";

const SCHEMA = `CREATE TABLE sessions (token uuid PRIMARY KEY DEFAULT gen_random_uuid(), name text NOT NULL);
CREATE TABLE coupons (code text PRIMARY KEY, uses_left int NOT NULL);
CREATE TABLE discounts (id serial PRIMARY KEY, name text NOT NULL, code text NOT NULL REFERENCES coupons);
INSERT INTO coupons VALUES ('ONCE', 1);
`;

const SERVER = `// A shop with a coupon that may be used once.
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));

async function logIn(request, response) {
  const { name } = await json(request);
  const { rows } = await pool.query("INSERT INTO sessions (name) VALUES ($1) RETURNING token", [name]);
  response.setHeader("set-cookie", \`session=\${rows[0].token}\`);
  return 200;
}

async function redeem(request) {
  const code = request.url.split("/").at(-1);
  const token = request.headers.cookie?.split("=")[1];
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    // The race: two requests can both read 1. To mend it, add FOR UPDATE.
    const { rows } = await db.query("SELECT uses_left FROM coupons WHERE code = $1", [code]);
    const isLeft = rows[0].uses_left > 0;
    if (isLeft) {
      await db.query("UPDATE coupons SET uses_left = uses_left - 1 WHERE code = $1", [code]);
      await db.query("INSERT INTO discounts (name, code) SELECT name, $1 FROM sessions WHERE token = $2", [code, token]);
    }
    await db.query("COMMIT");
    db.release();
    return isLeft ? 200 : 410;
  } catch (error) {
    db.release(true);
    throw error;
  }
}

createServer(async (request, response) => {
  const route = request.url === "/login" ? logIn : redeem;
  response.statusCode = await route(request, response).catch(() => 500);
  response.end();
}).listen(process.env.PORT);
`;

const SCENARIO = `import { defineScenario } from "holdfast";

export default defineScenario({
  async setup({ client }) {
    const [ann, bob] = [client(), client()];
    await ann("/login", { method: "POST", json: { name: "ann" } });
    await bob("/login", { method: "POST", json: { name: "bob" } });
    return { ann, bob };
  },
  actions: {
    annRedeems: ({ ann }) => ann("/coupons/ONCE", { method: "POST" }),
    bobRedeems: ({ bob }) => bob("/coupons/ONCE", { method: "POST" }),
  },
});
`;

export const scenarioFiles: Template[] = [
  { path: `${SCENARIO_FOLDER}/coupon.scenario.mjs`, does: "the scenario", contents: SCENARIO },
  { path: `${SCENARIO_FOLDER}/server.mjs`, does: "the service that it tests", contents: SERVER },
  { path: `${SCENARIO_FOLDER}/schema.sql`, does: "its tables", contents: SCHEMA },
];
