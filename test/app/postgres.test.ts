// @module-tag long
// @module-tag build

import { spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa, execaSync } from "execa";
import { afterAll, beforeAll, describe, test, vi } from "vitest";
import { blamesProgram, fixture, runApp, sent } from "../support/run-app.ts";

/** The folder in which Debian and Ubuntu install each version of PostgreSQL. */
const VERSIONS = "/usr/lib/postgresql";
const bin = (existsSync(VERSIONS) ? readdirSync(VERSIONS) : [])
  .map((version) => join(VERSIONS, version, "bin"))
  .findLast((folder) => existsSync(join(folder, "initdb")));

describe.skipIf(bin === undefined)("counting job effects as PostgreSQL rows with --effect-command", () => {
  let folder = "";
  let server: ReturnType<typeof spawn> | undefined;
  const variables = () => ({
    PGHOST: folder,
    PGUSER: "test",
    PGDATABASE: "postgres",
    PATH: `${bin}:${process.env.PATH}`,
  });

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "holdfast-postgres-"));
    // PostgreSQL refuses to run as root.
    const idOfNobody = (flag: string) => Number(execaSync("id", [flag, "nobody"]).stdout);
    const user = process.getuid?.() === 0 ? { uid: idOfNobody("-u"), gid: idOfNobody("-g") } : undefined;
    if (user) chownSync(folder, user.uid, user.gid);
    const data = join(folder, "data");
    await execa(`${bin}/initdb`, ["-D", data, "-U", "test", "-A", "trust", "--no-sync"], { ...user, cwd: folder });
    // The server listens only on a Unix socket in its own folder.
    server = spawn(`${bin}/postgres`, ["-D", data, "-k", folder, "-h", "", "-F"], {
      ...user,
      cwd: folder,
      stdio: "ignore",
    });
    const tables = "CREATE TABLE plain (order_id text); CREATE TABLE guarded (order_id text UNIQUE)";
    await vi.waitFor(() => execa("psql", ["-qc", tables], { env: variables() }), { timeout: 60_000, interval: 300 });
  }, 180_000);

  afterAll(async () => {
    if (server?.kill("SIGINT")) await once(server, "exit");
    rmSync(folder, { recursive: true, force: true });
  });

  test.concurrent.for([
    { table: "plain", status: "failed" },
    { table: "guarded", status: "passed" },
  ])(
    "reports duplicates only without a unique constraint (table $table, status $status)",
    { timeout: 1_800_000 },
    async ({ table, status }, { expect }) => {
      const env = Object.entries({ ...variables(), TABLE: table }).flatMap(([name, value]) => [
        "--env",
        `${name}=${value}`,
      ]);
      const options = [
        "--effect-command",
        `psql -Atc 'SELECT order_id FROM ${table}'`,
        "--start",
        `node ${fixture("add-orders.mjs")}`,
      ];
      const { result, why } = await runApp(
        [...env, ...options, "--only-faults", "worker-stop,worker-kill"],
        ["node", fixture("payouts.mjs")],
      );
      expect(result, why).toMatchObject({ status, jobs: { lost: 0, unfinished: 0 } });
      expect(result?.takeOvers).toBeGreaterThan(0);
      expect(result?.findings.map(({ check }) => check).includes("duplicates")).toBe(status === "failed");
    },
  );
});

describe.skipIf(bin === undefined)("the PostgreSQL server that harness app starts", { timeout: 1_800_000 }, () => {
  const service = ["node", fixture("rows.mjs")];
  const orders = [
    "--postgres",
    fixture("virtual/schema.sql"),
    "--effect-sql",
    "SELECT url FROM orders",
    "--request",
    "POST /orders/{id}",
    "--workers",
    "1",
    "--jobs",
    "10",
  ];

  test.concurrent("supports TLS and concurrent statements, and a connection pool recovers from its restart", async ({
    expect,
  }) => {
    const options = ["--env", "ONCE=1", "--check", `${service.join(" ")} overlap`, "--only-faults", "postgres-restart"];
    const { result, states, why } = await runApp([...orders, ...options], service);
    expect(states, why).toMatchObject({ "exactly once": "held", recovery: "held", check: "held" });
    expect(result?.outcomes).toMatchObject([{ name: "postgres-restart", did: "returned errors" }]);
  });

  test.concurrent("is subject to network faults, even if the service does not use Redis", async ({ expect }) => {
    const options = [
      "--env",
      "ONE_CLIENT=1",
      "--env",
      "NO_REDIS=1",
      "--only-faults",
      "drop-idle",
      "--recover-within",
      "5s",
    ];
    const { result, classes, why } = await runApp([...orders, ...options, ...blamesProgram], service);
    expect(classes, why).toEqual(["stuck process"]);
    expect(result?.leftOut).toContainEqual(expect.stringContaining("Redis faults (no worker connected"));
  });

  test.concurrent("causes a duplicate row when a fault resets the connection on an INSERT", async ({ expect }) => {
    const faults = ["--faults", "reset(on=command(INSERT), for=1ms, target=postgres)", "--duration", "5m"];
    const { result, why } = await runApp([...orders, ...faults], service);
    expect(result?.jobs.twice, why).toBeGreaterThan(0);
  });
});

describe.skipIf(bin === undefined)(
  "harness app on a worker whose queue is a PostgreSQL table",
  { timeout: 1_800_000 },
  () => {
    const letters = [
      "--postgres",
      fixture("table-queue.sql"),
      "--request",
      "POST /{id}",
      "--jobs",
      "8",
      "--rate",
      "4/s",
    ];
    const run = (...options: string[]) =>
      runApp([...letters, "--only-faults", "worker-kill", ...options], ["node", fixture("table-queue.mjs")]);
    const atLeastOnce = [...sent, "--guarantee", "at-least-once"];
    const rows = ["--effect-sql", "SELECT invoice FROM sent"];

    test.for(["commit", "redis"])(
      "reports a lost job if the worker is killed after claiming it (claim method: %s)",
      async (claim, { expect }) => {
        const { result, states, why } = await run(...atLeastOnce, "--env", `CLAIM=${claim}`);
        expect(states["at least once"], why).toBe("violated");
        expect(JSON.stringify(result?.findings)).toContain("'taken'");
        expect(why).toContain("may still be in PostgreSQL");
      },
    );

    test("reports no lost job if a killed worker's claim expires after 15 minutes", async ({ expect }) => {
      const { result, states, why } = await run(...atLeastOnce, "--env", "TIMEOUT=15 minutes");
      expect(states["at least once"], why).toBe("held");
      expect(result?.jobs.lost).toBe(0);
    });

    test("a worker with a 15-minute claim timeout passes a connection reset after Holdfast has advanced the clocks past that timeout", async ({
      expect,
    }) => {
      const faults = [
        "--only-faults",
        "worker-kill,reset",
        "--assume",
        "no-separate-trials",
        "--env",
        "TIMEOUT=15 minutes",
      ];
      const { exitCode, why } = await runApp(
        [...letters, ...atLeastOnce, ...faults],
        ["node", fixture("table-queue.mjs")],
      );
      expect(exitCode, why).toBe(0);
    });

    test("reports a duplicate if a job's claim expires after the job took effect", async ({ expect }) => {
      const { result, why } = await run(...rows, "--env", "TIMEOUT=10 seconds");
      expect(result?.jobs.lost, why).toBe(0);
      expect(result?.jobs.twice, why).toBeGreaterThan(0);
    });

    test("reports a lost job without also reporting slow recovery", async ({ expect }) => {
      const { states, why } = await runApp(
        [...letters, ...atLeastOnce, "--only-faults", "reset"],
        ["node", fixture("table-queue.mjs")],
      );
      expect(states, why).toMatchObject({ "at least once": "violated", recovery: "held" });
    });

    test("passes exactly-once if each job runs in a single transaction", async ({ expect }) => {
      const { states, why } = await run(...rows, "--env", "CLAIM=lock");
      expect(states["exactly once"], why).toBe("held");
    });
  },
);
