// @module-tag long
// @module-tag build

import { once } from "node:events";
import { chmodSync, existsSync, readFileSync, readlinkSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import { bin, leftoversOf, startHarness, until } from "../support/run-harness.ts";
import { hasNamespaces } from "../support/sandbox.ts";
import { project, usersServer } from "../support/simulations/project.ts";

/**
 * A safety check that stops a fixture before it connects to a default port, unless it runs in its own network
 * namespace.
 */
const ONLY_INSIDE = `if (fs.readlinkSync("/proc/self/ns/net") === "${process.platform === "linux" && readlinkSync("/proc/self/ns/net")}") throw new Error("not private");`;
const HEAD = `import fs from "node:fs"; import pg from "pg"; import { Redis } from "ioredis";
const laptop = { host: "localhost", port: 5432, user: "shop", password: "of the laptop", database: "shop" };`;
const FILES = {
  "package.json": "{}",
  "inside.mjs": `import fs from "node:fs"; ${ONLY_INSIDE}`,
  "migrate.mjs": `import "./inside.mjs"; ${HEAD}
    await new pg.Pool(laptop).query("create table orders (id text)");
    await new Redis().ping();
    process.exit();`,
  "server.mjs": `${HEAD}
    const [pool, redis] = [new pg.Pool(laptop).on("error", () => {}), new Redis().on("error", () => {})];
    (await import("node:http")).createServer(async ({ url }, response) => {
      await pool.query("insert into orders values ($1)", [url.slice(1)]).catch(() => (response.statusCode = 500));
      await redis.incr("orders");
      console.log("stored");
      response.end();
    }).listen(process.env.PORT);`,
};
const SMALL = ["app", "--workers", "1", "--jobs", "4", "--seed", "1", "--json"];
const SHOP = [...SMALL, "--request", "POST /{id}", "--postgres", "node migrate.mjs"];

describe.runIf(hasNamespaces)("in a private network", () => {
  test("a service configured for localhost reaches the test servers, and faults affect it", async () => {
    const faults = [
      "--faults",
      "reset-after-apply(command=INSERT, target=postgres, at=0s, for=2s)",
      "--duration",
      "3s",
    ];
    const args = [...SHOP, "--effect-sql", "select id from orders", ...faults, "--", "node", "server.mjs"];
    const { stdout, stderr, exitCode } = await startHarness(args, project(FILES, ["pg"]));
    expect(exitCode, stderr).toBe(1);
    expect(JSON.parse(stdout).jobs.twice).toBeGreaterThan(0);
  });

  test("a virtual-time counterexample keeps its private network for replays", async () => {
    const cwd = project(FILES, ["pg"]);
    const search = [
      ...SHOP,
      "--virtual",
      "--cores",
      "1",
      "--faults",
      "none",
      "--never",
      "stored",
      "--",
      "node",
      "server.mjs",
    ];
    expect(await startHarness(search, cwd)).toMatchObject({ exitCode: 1 });
    expect(await startHarness(["replay"], cwd)).toMatchObject({ exitCode: 1 });
    expect((await startHarness(["replay", "--network", "host"], cwd)).stderr).toContain("not private");
  });

  test("a program without Holdfast's connection guard cannot reach the host's ports or sockets, and runApp rejects with a UsageError", async () => {
    const own = await usersServer();
    const path = `/tmp/redis-of-test-${process.pid}.sock`;
    const socketServer = createServer(() => own.connections++);
    onTestFinished(() => socketServer.close());
    await once(socketServer.listen(path), "listening");
    const cwd = project({
      "dial.cjs": `for (const to of [{ host: "127.0.0.1", port: ${own.port} }, { path: "${path}" }])
        require("net").connect(to, () => process.exit(2)).on("error", ({ code }) => console.log(code));
        process.exitCode = 1;`,
      "run.mjs": `import { runApp, UsageError } from "holdfast";
        await runApp({ command: ["env", "NODE_OPTIONS=", "node", "dial.cjs"], workers: 1, request: "GET /" })
          .catch((error) => console.log(error instanceof UsageError, error.message));`,
    });
    expect((await execa("node", ["run.mjs"], { cwd })).stdout).toMatch(/^true .*ECONNREFUSED\s+ECONNREFUSED/s);
    expect(own.connections).toBe(0);
  });

  test.each([
    ["SIGINT", 130],
    ["SIGKILL", undefined],
  ])("no process remains after %s", async (signal, exitCode) => {
    const cwd = project({ "wait.sh": "echo $HOLDFAST_RUN_ID > id.new; mv id.new id; sleep 1000" });
    const run = startHarness([...SMALL, "--request", "GET /", "--allow-write", ".", "--", "sh", "wait.sh"], cwd);
    await until(() => existsSync(join(cwd, "id")));
    const runId = readFileSync(join(cwd, "id"), "utf8").trim();
    expect(leftoversOf(runId)).not.toEqual([]);
    run.kill(signal);
    expect((await run).exitCode).toBe(exitCode);
    await until(() => leftoversOf(runId).length === 0);
  });
});

describe("a search on real service processes, on a machine without Linux namespaces or /proc", () => {
  // The service resolves its provider's name to this test's listener, so a call that is not blocked reaches nothing
  // else.
  const makeServer = (port) => `import { createServer, get } from "node:http";
import pg from "pg";
const pool = new pg.Pool().on("error", () => {});
const lookup = (_host, { all }, done) => done(null, all ? [{ address: "127.0.0.1", family: 4 }] : "127.0.0.1", 4);
createServer((_, response) => {
  get({ host: "pay.example", port: ${port}, lookup }).on("error", async () => {
    await pool.query("insert into orders values ('a') on conflict do nothing");
    response.end();
  });
}).listen(process.env.PORT);`;

  async function search(...words) {
    const provider = await usersServer();
    const files = {
      "bin/unshare": "#!/bin/sh\nexit 1",
      "schema.sql": "create table orders (id text primary key)",
      "server.mjs": makeServer(provider.port),
      "tests.mjs": 'await fetch(process.env.BASE_URL + "/orders", { method: "POST" });',
    };
    const cwd = project(files, ["pg"]);
    chmodSync(join(cwd, "bin/unshare"), 0o755);
    const env = { PATH: `${cwd}/bin:${process.env.PATH}`, HOLDFAST_WITHOUT_PROC: "1" };
    const flags = ["--workers", "1", "--faults", "none", "--postgres", "schema.sql", "--tests", "node tests.mjs"];
    const { exitCode, all } = await execa("node", [bin, "app", ...flags, ...words], {
      cwd,
      env,
      reject: false,
      all: true,
    });
    return { exitCode, said: all.replaceAll(/\s+/g, " "), calls: provider.connections };
  }

  test("a Node service runs with external hosts blocked, and a swallowed refusal is not passed", async () => {
    const said = expect.stringMatching(/UNKNOWN.*pay\.example:\d+, which the sandbox blocked.*--scenario/);
    expect(await search("--", "node", "server.mjs")).toMatchObject({ exitCode: 2, said, calls: 0 });
  });

  test("a non-Node service is rejected, because it could reach real providers", async () => {
    const said = expect.stringMatching(/did not start python3\..*--no-sandbox/);
    expect(await search("--", "python3", "server.py")).toMatchObject({ exitCode: 69, said });
  });

  test("--network host lets the service reach external providers", async () => {
    const { calls } = await search("--network", "host", "--schedules", "1", "--", "node", "server.mjs");
    expect(calls).toBeGreaterThan(0);
  });
});
