// @module-tag gate
// @module-tag build

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test } from "vitest";
import { preparePostgresRuntime } from "../../harness/postgres/data-folder.ts";
import { findPostgres } from "../../harness/postgres/find.ts";
import { startPostgres } from "../../harness/postgres/server.ts";
import { readFixture, simulationWith, startOwner, startSimulation } from "../support/simulations/postgres.ts";

const BEHAVIOURS = [
  "lost update: 1",
  "no dirty read: 0",
  "a waiting update looks at the row again: 0",
  "skip locked: 2",
  "nowait: 55P03",
  "unique violation after a wait: 23505",
  "advisory lock: false ok",
  "write skew, serializable: ok 40001",
  "deadlock: 40P01 after 1000 ms, ok",
  "lock_timeout: 55P03 after 1000 ms",
  "statement_timeout: 57014 after 500 ms",
  "idle_in_transaction_session_timeout: ok after 500 ms",
  "a waiting statement outlives its client: 11",
  "notify at commit: commit,x,true",
  "now() is the start of the transaction: now at BEGIN,current_timestamp at BEGIN,clock_timestamp later",
];

describe("15 PostgreSQL races, lock waits and timeouts", () => {
  test("have the expected outcomes on an ordinary server", async () => {
    const { supervisor } = await startOwner();
    const programs = await preparePostgresRuntime(await findPostgres({ supervisor }), supervisor);
    const server = await startPostgres({ programs, supervisor });
    onTestFinished(server.end);
    const env = { PGHOST: server.folder, PGUSER: "postgres", PGDATABASE: "app" };
    const args = ["test/fixtures/simulation/postgres/behaviours.mjs", "plain"];
    const { stdout } = await promisify(execFile)(process.execPath, args, { env });
    expect(stdout.trim().split("\n")).toEqual(BEHAVIOURS);
  });

  test("have the same outcomes in a simulation as on an ordinary server", async () => {
    const run = await startSimulation({
      "a.sim.mjs": simulationWith("{ postgres: true }", 'sim.spawn("./behaviours.mjs"); await sim.run("10s");'),
      "behaviours.mjs": readFixture("behaviours.mjs"),
    });
    for (const seed of [1, 2, 3]) {
      const { lines, gap, violation } = await run({ seed, faults: [] });
      expect({ lines, gap, violation }).toEqual({ lines: BEHAVIOURS });
    }
  });
});
