import { spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa, execaSync } from "execa";
import { afterAll, beforeAll, describe, test, vi } from "vitest";
import { blamesProgram, fixture, runApp, sent } from "../support/run-app.ts";

/** Where Debian and Ubuntu install the server. */
const VERSIONS = "/usr/lib/postgresql";
const bin = (existsSync(VERSIONS) ? readdirSync(VERSIONS) : [])
  .map((version) => join(VERSIONS, version, "bin"))
  .findLast((folder) => existsSync(join(folder, "initdb")));

describe.skipIf(bin === undefined)("rows in PostgreSQL as effects", () => {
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
    // It listens only at a socket in its folder.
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
  ])("with the table $table, the run has $status", { timeout: 1_800_000 }, async ({ table, status }, { expect }) => {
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
  });
});

describe.skipIf(bin === undefined)("the private PostgreSQL of a real run", { timeout: 1_800_000 }, () => {
  const service = ["node", fixture("rows.mjs")];
  const orders = [
    ...["--postgres", fixture("virtual/schema.sql"), "--effect-sql", "SELECT url FROM orders"],
    ...["--request", "POST /orders/{id}", "--workers", "1", "--jobs", "10"],
  ];

  test.concurrent("has TLS, runs statements at the same time, and a pool outlasts its restart", async ({ expect }) => {
    const options = ["--env", "ONCE=1", "--check", `${service.join(" ")} overlap`, "--only-faults", "postgres-restart"];
    const { result, states, why } = await runApp([...orders, ...options], service);
    expect(states, why).toMatchObject({ "exactly once": "held", recovery: "held", check: "held" });
    expect(result?.outcomes).toMatchObject([{ name: "postgres-restart", did: "returned errors" }]);
  });

  test.concurrent("is reached by the default faults of the network, also in a service without Redis", async ({
    expect,
  }) => {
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

  test.concurrent("loses the reply to a statement that a fault names", async ({ expect }) => {
    const faults = ["--faults", "reset(on=command(INSERT), for=1ms, target=postgres)", "--duration", "5m"];
    const { result, why } = await runApp([...orders, ...faults], service);
    expect(result?.jobs.twice, why).toBeGreaterThan(0);
  });
});

describe.skipIf(bin === undefined)("faults of a worker that claims rows", { timeout: 1_800_000 }, () => {
  const letters = ["--postgres", fixture("table-queue.sql"), "--request", "POST /{id}", "--jobs", "8", "--rate", "4/s"];
  const run = (...options: string[]) =>
    runApp([...letters, "--only-faults", "worker-kill", ...options], ["node", fixture("table-queue.mjs")]);
  const atLeastOnce = [...sent, "--guarantee", "at-least-once"];
  const rows = ["--effect-sql", "SELECT invoice FROM sent"];

  test.for(["commit", "redis"])("lose the job of a claim by %s", async (claim, { expect }) => {
    const { result, states, why } = await run(...atLeastOnce, "--env", `CLAIM=${claim}`);
    expect(states["at least once"], why).toBe("violated");
    expect(JSON.stringify(result?.findings)).toContain("'taken'");
    expect(why).toContain("may still be in PostgreSQL");
  });

  test("lose no job that has a long timeout", async ({ expect }) => {
    const { result, states, why } = await run(...atLeastOnce, "--env", "TIMEOUT=15 minutes");
    expect(states["at least once"], why).toBe("held");
    expect(result?.jobs.lost).toBe(0);
  });

  test("run in the next trial after a clock jump", async ({ expect }) => {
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

  test("repeat a job whose row comes back after its effect", async ({ expect }) => {
    const { result, why } = await run(...rows, "--env", "TIMEOUT=10 seconds");
    expect(result?.jobs.lost, why).toBe(0);
    expect(result?.jobs.twice, why).toBeGreaterThan(0);
  });

  test("do not count the wait for a lost job as recovery", async ({ expect }) => {
    const { states, why } = await runApp(
      [...letters, ...atLeastOnce, "--only-faults", "reset"],
      ["node", fixture("table-queue.mjs")],
    );
    expect(states, why).toMatchObject({ "at least once": "violated", recovery: "held" });
  });

  test("do no harm to a job in one transaction", async ({ expect }) => {
    const { states, why } = await run(...rows, "--env", "CLAIM=lock");
    expect(states["exactly once"], why).toBe("held");
  });
});
