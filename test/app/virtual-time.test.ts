// @module-tag long
// @module-tag build

import { cpSync, existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { latestRun } from "../support/run-harness.ts";
import { project } from "../support/virtual-project.ts";
import { findAddon } from "../tools/find-tool.ts";

const queue = ["--effect", "sent invoice (\\S+)", "--start", "node enqueue.mjs {id}"];
const worker = ["--", "node", "worker.mjs"];
const orders = ["--request", "POST /orders/{id}"];

describe("harness app --virtual", { timeout: 300_000 }, () => {
  test("finds a lost job with its source line, and reproduces it in a replay and a generated test", async () => {
    const { cwd, harness, app } = project();
    const found = await app(...queue, "--only-faults", "worker-kill", ...worker);
    expect(found.violated).toEqual(["exactly once"]);
    expect(found.result.counterexample.message).toMatch(/^Job \d+ was accepted, and had no effect/);
    expect(found.result.counterexample.message).toContain("only its log line lost");
    expect(found.result.counterexample.steps[0]).toMatch(/worker\.mjs:1[46]/);
    cpSync(join(latestRun(cwd), "counterexample.json"), join(cwd, "lost.json"));
    const testFile = readdirSync(latestRun(cwd)).find((name) => name.includes(".regression."))!;
    cpSync(join(latestRun(cwd), testFile), join(cwd, "lost.test.mjs"));
    expect((await harness(["replay", "lost.json", "--json"])).violated).toEqual(["exactly once"]);
    const asTest = await execa(process.execPath, ["--test", "lost.test.mjs"], { cwd, reject: false });
    expect(asTest.stdout).toContain("was accepted, and had no effect");
  });

  test("warns of BullMQ retries that are still delayed when the run ends", async () => {
    const { cwd, app } = project();
    symlinkSync(resolve("node_modules/bullmq"), join(cwd, "node_modules/bullmq"));
    writeFileSync(
      join(cwd, "worker.mjs"),
      `import { Worker } from "bullmq";
      const send = async ({ data }) => { console.log("sent", data.id); throw new Error("no receipt"); };
      new Worker("mail", send, { connection: { url: process.env.REDIS_URL } });`,
    );
    const jobs = ["--bullmq", "mail", "--job-options", '{"attempts":3,"backoff":600000}', "--effect", "sent (\\S+)"];
    const { result } = await app(...jobs, "--faults", "none", ...worker);
    expect(result.warnings).toContainEqual(expect.stringContaining("jobs remained in bull:mail:delayed"));
    expect(result.properties).toContainEqual(expect.objectContaining({ name: "waiting jobs", state: "not tested" }));
  });

  test("a swallowed request to a local server that is not simulated is not tested, unless it is harmless", async () => {
    const { cwd, app } = project();
    writeFileSync(
      join(cwd, "texts.mjs"),
      `import { createServer } from "node:http";
      const text = () => fetch("http://localhost:9099/sms", { method: "POST" }).catch(() => {});
      createServer((_, response) => text().then(() => response.end())).listen(process.env.PORT);`,
    );
    const listUntested = async (...options) => {
      const { result } = await app("--request", "GET /", "--faults", "none", ...options, "--", "node", "texts.mjs");
      return result.properties.filter(({ state }) => state === "not tested").map(({ name }) => name);
    };
    expect(await listUntested()).toContain("localhost:9099");
    expect(await listUntested("--assume", "harmless=localhost:9099")).not.toContain("localhost:9099");
  });

  test("runs a pnpm workspace package in its own folder, both in the simulation and in a replay on real processes", async () => {
    const { cwd, harness, app } = project();
    mkdirSync(join(cwd, "api"));
    for (const [path, text] of Object.entries({
      "pnpm-workspace.yaml": "packages: [api]",
      "api/package.json": JSON.stringify({ name: "api", scripts: { start: "node main.mjs" } }),
      "api/word.txt": "inside",
      "api/main.mjs": `import fs from "node:fs/promises";
        await fs.copyFile("word.txt", "copy.txt");
        console.log(await fs.readFile(process.cwd() + "/copy.txt", "utf8"));
        await import("../server.mjs");`,
    }))
      writeFileSync(join(cwd, path), text);
    const found = await app(...orders, "--faults", "none", "--never", "^inside$", "--", "pnpm --filter api start");
    expect(found.violated, found.stderr).toEqual(["never"]);
    expect((await harness(["replay", "--real", "--json"])).violated).toEqual(["never"]);
    expect(existsSync(join(cwd, "api/copy.txt"))).toBe(false);
  });

  test("redirects a second Redis URL in .env to the same simulated server", async () => {
    const { cwd, app } = project();
    writeFileSync(join(cwd, ".env"), "QUEUE_URL=redis://queue.invalid:7000\n");
    const second = 'import { Redis } from "ioredis";\nawait new Redis(process.env.QUEUE_URL).ping();\n';
    writeFileSync(join(cwd, "both.mjs"), `${second}await import("./worker.mjs");\n`);
    const { exitCode } = await app(...queue, "--faults", "none", "--", "node", "--env-file=.env", "both.mjs");
    expect(exitCode).toBe(0);
  });

  test("loads a native addon that a service needs to start, even if the service catches the load error", async () => {
    const { cwd, app } = project();
    cpSync(findAddon(), join(cwd, "addon.node"));
    const serve = 'require("node:http").createServer((_, response) => response.end()).listen(process.env.PORT)';
    const code = `try { require("./addon.node"); ${serve} } catch (error) { console.log(error.message) }`;
    writeFileSync(join(cwd, "logs.cjs"), code);
    const { exitCode, stderr } = await app(...orders, "--faults", "none", "--", "node logs.cjs");
    expect(exitCode, stderr).toBe(0);
  });

  test("exits with 64 if the service rejects every request without any fault", async () => {
    const refused = await project().app(...orders, "--workers", "3", "--env", "TOKEN=wanted-token", "--", "npm start");
    expect(refused.exitCode).toBe(64);
    expect(refused.stderr).toContain("Without any fault, no work was accepted");
    expect(refused.stderr).toContain('POST /orders/3: status 401, "log in first"');
  });

  test("finds a duplicate job in the rows of --effect-sql, and a run on real processes counts the same rows as jobs", async () => {
    const { harness, app } = project();
    const rows = [...orders, "--postgres", "schema.sql", "--env", "ROWS=1", "--effect-sql", "SELECT url FROM orders"];
    const found = await app(...rows, "--only-faults", "reset,reset-after-apply", "--", "npm start");
    expect(found.result.counterexample.message).toMatch(/^Job \/orders\/\d was done twice/);
    const real = await harness([
      "app",
      "--json",
      "--listen=0",
      "--faults=none",
      "--jobs=5",
      ...rows,
      "--",
      "npm start",
    ]);
    expect(real.result?.jobs, real.stderr).toMatchObject({ expected: 5, done: 5, twice: 0 });
  });

  test.for([
    [["--", "python3", "worker.py"], "starts python3 instead of node, tsx"],
    [["--", "node worker.mjs | tee log"], "needs a shell"],
    [["--topology", "cluster", ...worker], "--topology cluster"],
    [["--only-faults", "drop-idle", ...worker], "--only-faults drop-idle"],
    [["--effect-command", "cat rows", ...worker], "--effect-command"],
  ] as const)("rejects the unsupported arguments %j and suggests removing --virtual", async ([args, named]) => {
    const { exitCode, stderr } = await project().app(...queue, ...args);
    expect(exitCode).toBe(64);
    expect(stderr.replace(/\s+/g, " ")).toContain(named);
    expect(stderr.replace(/\s+/g, " ")).toContain("Leave out --virtual");
  });
});
