import { readFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { startSimulationProcess } from "../../../harness/simulation/explore/virtual-process.ts";
import { project } from "./project.ts";

export const readFixture = (name) => readFileSync(join("test/fixtures/simulation/postgres", name), "utf8");

export async function startOwner() {
  const supervisor = await startSupervisor({ runId: `postgres-test-${process.pid}-${Math.random()}` });
  onTestFinished(() => supervisor.close());
  return { supervisor, signal: new AbortController().signal };
}

/**
 * Returns the source of a simulation. In `body`, `connect` opens a client, and `query` returns a statement's rows using
 * a new client.
 * @param options the simulation's options, as source code
 */
export const simulationWith = (options, body) => `import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";
import pg from "pg";
const connect = async (config) => { const client = new pg.Client(config).on("error", () => {}); await client.connect(); return client; };
const query = async (text, config) => { const client = await connect(config); const result = await client.query(text); await client.end(); return [result].flat().at(-1).rows; };
const print = (value) => console.log(JSON.stringify(value));
export default defineSimulation(async (sim) => {
${body}
}, ${options});`;

/**
 * Starts a process for the simulation `a.sim.mjs` among `files`, and returns a function that runs a schedule in that
 * process.
 */
export async function startSimulation(files, owner, packages = []) {
  const folder = typeof files === "string" ? files : project(files, ["pg", ...packages]);
  const process = startSimulationProcess(
    { file: join(folder, "a.sim.mjs"), member: "default" },
    owner ?? (await startOwner()),
  );
  onTestFinished(() => process.end());
  const run = async (schedule = { seed: 1, faults: [] }, order = {}) => {
    const observed = await process.run({ schedule, keeps: "timeline", ...order });
    const entries = observed.timeline?.entries ?? [];
    return { ...observed, entries, lines: entries.filter(({ kind }) => kind === "output").map(({ text }) => text) };
  };
  return Object.assign(run, { folder });
}

/**
 * A program that retries a transaction until it commits, and prints each attempt's outcome and the second in which it
 * ended.
 */
export const PAY = {
  "a.sql": "create table payments (id serial)",
  "pay.mjs": `import pg from "pg";
    import { Redis } from "ioredis";
    const since = Date.now();
    await new Redis(process.env.REDIS_URL).ping();
    for (let outcome; outcome !== "paid"; await new Promise((resolve) => setTimeout(resolve, 1000))) {
      const db = new pg.Client({ ssl: { rejectUnauthorized: false }, statement_timeout: 700 }).on("error", () => {});
      outcome = await (async () => {
        await db.connect();
        for (const text of ["begin", "insert into payments default values", "listen a; notify a", "commit"]) await db.query(text);
        return "paid";
      })().catch(({ code }) => (/^57/.test(code) ? code : "broken"));
      console.log(outcome, Math.round((Date.now() - since) / 1000));
    }`,
};
