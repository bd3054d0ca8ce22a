// @module-tag long
// @module-tag build

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { IOREDIS, project, simulationOf, usersServer } from "../support/simulations/project.ts";

async function replayReal(cwd) {
  await startHarness(["explore", "a.sim.mjs", "--seed", "1"], cwd);
  const { stdout, exitCode } = await startHarness(["replay", "--real", "--json"], cwd);
  return { exitCode, ...JSON.parse(stdout) };
}

/**
 * Builds a simulation that waits for `count` exits, then throws the processes' output followed by the expression
 * `more`.
 */
const showing = (spawns, count, more = '""') =>
  simulationOf(
    `${spawns}; while (sim.exits.length < ${count}) await sim.run("100ms");
    throw new Error(sim.output.map(({ text }) => text).join() + ${more});`,
    { faults: "none" },
  );

test("in replay --real, processes see each other's file writes, but the project's files stay unchanged", async () => {
  const cwd = project(
    {
      "data.txt": "real",
      "write.mjs": `import fs from "node:fs"; import pino from "pino";
        fs.createWriteStream("data.txt", { flags: "a" }).end("+stream");
        await fs.promises.mkdir("logs"); await fs.promises.writeFile("logs/a", "a");
        pino({ base: null, timestamp: false, transport: { target: "pino/file", options: { destination: "logs/b" } } }).info("b");`,
      "read.mjs": `import fs from "node:fs"; import { text } from "node:stream/consumers";
        console.log(await text(fs.createReadStream("data.txt")), fs.statSync("logs").isDirectory());
        console.log(fs.readdirSync("logs", { withFileTypes: true }).map((one) => one.name + one.isFile()).join());
        console.log(await fs.promises.readFile("none").catch(({ code }) => code), fs.readFileSync("own", "utf8"));`,
      "a.sim.mjs": `import fs from "node:fs";\n${showing(
        'fs.writeFileSync("own", "own"); sim.spawn("./write.mjs"); while (sim.exits.length < 1) await sim.run("100ms"); sim.spawn("./read.mjs")',
        2,
        'fs.readFileSync("logs/b")',
      )}`,
    },
    ["pino"],
  );
  const { counterexample } = await replayReal(cwd);
  expect(counterexample.message).toBe('Error: real+stream true,atrue,btrue,ENOENT own{"level":30,"msg":"b"}');
  expect(readFileSync(join(cwd, "data.txt"), "utf8")).toBe("real");
  expect(readdirSync(cwd).join()).toBe("a.sim.mjs,data.txt,harness-results,node_modules,read.mjs,write.mjs");
});

test("in replay --real, Redis accepts any username and password", async () => {
  const cwd = project({
    "a.mjs": `import { Redis } from "ioredis"; import { createClient } from "redis";
      for (const url of ["redis://:secret@cache.example", "rediss://app:secret@cache.example"]) {
        console.log(await new Redis(url).ping());
        for (const RESP of [2, 3]) console.log(await (await createClient({ url, RESP }).connect()).ping());
      }
      process.exit(0);`,
    "a.sim.mjs": showing('sim.spawn("./a.mjs")', 1),
  });
  expect((await replayReal(cwd)).counterexample.message).toBe(`Error: ${Array(6).fill("PONG")}`);
});

// Virtual time starts on 2026-01-01, so this condition is true only on real processes.
const IS_REAL = 'Date.now() > Date.parse("2026-01-02")';

test.each([
  ["worker_threads.Worker", "a.cjs", 'new (require("worker_threads").Worker)(CODE, { eval: true })'],
  ["child_process.execFileSync", "a.cjs", 'require("child_process").execFileSync(process.execPath, ["-e", CODE])'],
  ["dgram.Socket.bind", "a.cjs", 'require("dgram").createSocket("udp4").bind(0, "127.0.0.1").close()'],
  ["child_process.spawn", "own.cjs", 'require("child_process").spawn(process.execPath, ["-e", CODE])'],
])("replay --real blocks a call to %s in %s and reports UNKNOWN", async (name, file, call) => {
  const server = await usersServer();
  const code = JSON.stringify(`require("net").connect(${server.port}, "127.0.0.1").on("error", () => {}).end()`);
  const cwd = project({
    "a.cjs": "",
    "own.cjs": "",
    [file]: `try { if (${IS_REAL}) ${call.replace("CODE", code)}; } catch {}`,
    "a.sim.mjs": showing('await import("./own.cjs"); sim.spawn("./a.cjs")', 1),
  });
  const { exitCode, properties } = await replayReal(cwd);
  expect([exitCode, server.connections]).toEqual([2, 0]);
  expect(JSON.stringify(properties)).toContain(`${file} calls ${name}, which cannot be simulated`);
});

test.each([
  ["lock", "--virtual", "--faults", "none", "--duration", "2s"],
  ["explore", "--schedules", "5"],
])("in virtual time, a lock's file writes never reach the disk (harness %s)", async (...args) => {
  const cwd = project({
    "data.txt": "real",
    "lock.mjs": `import fs from "node:fs"; ${IOREDIS}
      const deleteIfMine = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end';
      fs.mkdirSync("logs", { recursive: true });
      export async function withLock(key, ttlMs, job) {
        const token = crypto.randomUUID();
        fs.writeFileSync("data.txt", token);
        if (fs.readFileSync("data.txt", "utf8") !== token) throw new Error("not written");
        if ((await redis.set(key, token, "PX", ttlMs, "NX")) !== "OK") return;
        await job().finally(() => redis.eval(deleteIfMine, 1, key, token));
      }`,
  });
  const { exitCode, stdout, stderr } = await startHarness(
    [...args, "--seed", "1", "--lock", "./lock.mjs(call=withLock(name, ttlMs, work))"],
    cwd,
  );
  expect(exitCode, stdout + stderr).toBe(0);
  expect([readFileSync(join(cwd, "data.txt"), "utf8"), readdirSync(cwd).includes("logs")]).toEqual(["real", false]);
});
