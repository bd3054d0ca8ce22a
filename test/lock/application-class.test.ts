// @module-tag long
// @module-tag build

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { CORE, writeProject } from "../fixtures/locks/application/project.ts";
import { bin, latestRun } from "../support/run-harness.ts";

const SEARCH = "--schedules 5 --seed 1";
const run = (command: string, cwd: string) =>
  execa(command.replace("npx harness", `"${process.execPath}" "${bin}"`), {
    cwd,
    shell: true,
    all: true,
    reject: false,
  });
const commandIn = (output: string) => /npx harness .*/.exec(output)?.[0] ?? expect.fail(output);

const CLIENT = 'new (require("ioredis"))().on("error", () => {})';
/**
 * A project that caches Redis clients in three ways. Each would be stale if simulated processes shared globals or
 * packages.
 */
const MONOREPO = {
  "tsconfig.json": '{ "extends": ["./config/base.json"] }',
  "config/base.json": '{ "compilerOptions": { "experimentalDecorators": true, "paths": { "@/*": ["../src/*"] } } }',
  "src/client.cjs": `exports.onGlobal = globalThis.appRedis ??= ${CLIENT};`,
  "node_modules/pool/package.json": "{}",
  "node_modules/pool/index.js": `let one; exports.inVariable = () => (one ??= ${CLIENT}); exports.inGlobal = () => (global.pooled ??= ${CLIENT});`,
  "packages/core/package.json": '{ "main": "dist/index.js" }',
  "packages/core/src/index.ts": `${CORE} export { hold };`,
  "src/lock.ts": `
    import "server-only";
    import { Inject, Injectable } from "@nestjs/common";
    import { hold } from "core";
    import pino from "pino";
    import { inGlobal, inVariable } from "pool";
    import { onGlobal } from "@/client.cjs";
    const logger = pino({ transport: { target: "pino/file" } });
    @Injectable()
    export class Locks {
      constructor(@Inject("REDIS") private readonly redis) {}
      async onModuleInit() { await Promise.all([onGlobal, inVariable(), inGlobal()].map((client) => client.ping())); }
      run(key: string, ttl: number, task) { logger.info(key); return hold(this.redis, key, ttl, task); }
    }`,
};

test("the command that Holdfast suggests for a dependency-injected lock class in a monorepo works in virtual and real time", async () => {
  const cwd = writeProject(MONOREPO);
  const first = await run("npx harness explore --lock ./src/lock.ts", cwd);
  expect(first.exitCode).toBe(64);
  const searched = await run(`${commandIn(first.all)} ${SEARCH}`, cwd);
  expect(searched.all).toMatch(/PASSED .* schedules/);
  const real = await run(commandIn(first.all).replace("explore", "matrix --scenario same-key --seed 1"), cwd);
  expect(real.exitCode, real.all).toBe(0);
});

test("a --call that does not match the lock's signature is rejected with a corrected command", async () => {
  const cwd = writeProject({ "lock.mjs": `${CORE} export const withLock = hold;` });
  const { all, exitCode } = await run(
    "npx harness explore --lock ./lock.mjs --call 'withLock(name, ttlMs, work)'",
    cwd,
  );
  expect([exitCode, commandIn(all)]).toEqual([64, expect.stringContaining("'withLock(redis, name, ttlMs, work)'")]);
});

test.each(["explore", "lock", "matrix"])(
  "harness %s with --renews suggests a --call for a module of plain lock functions, and rejects a built-in lock",
  async (command) => {
    const cwd = writeProject({ "lock.mjs": `${CORE} export const withLock = hold;` });
    const suggested = await run(`npx harness ${command} --lock ./lock.mjs --renews`, cwd);
    expect(commandIn(suggested.all)).toMatch(/--renews .*--call/);
    const { exitCode, all } = await run(`npx harness ${command} --lock set-nx --renews`, cwd);
    expect([exitCode, all]).toEqual([64, expect.stringContaining("--renews is for a lock with --call")]);
  },
);

test("the wrapper file suggested for a lock with an unknown parameter passes once the user fills in that argument", async () => {
  const cwd = writeProject({
    "lock.mjs": `${CORE} export function withLock(redis, key, region, fn) {
      if (region !== "eu") throw new Error("unknown region");
      return hold(redis, key, 9000, fn);
    }`,
  });
  const { all } = await run("npx harness explore --lock ./lock.mjs", cwd);
  expect(all).toContain('it threw "unknown region"');
  writeFileSync(join(cwd, "lock.holdfast.mts"), all.split("\n\n")[1]!.replace('"test"', '"eu"'));
  expect((await run(`${commandIn(all)} ${SEARCH}`, cwd)).all).toMatch(
    /^lock with a client of ioredis .* lease 9 s.*PASSED/ms,
  );
});

test("a lock that is disabled by a missing environment variable is a usage error that says which variable to export", async () => {
  const cwd = writeProject({
    "lock.cjs": `${CORE} const redis = process.env.SHOP_REDIS_URL && ${CLIENT};
      exports.withLock = (key, fn) => (redis ? hold(redis, key, 9000, fn) : fn());`,
  });
  const command = `npx harness explore --lock ./lock.cjs --call 'withLock(name, work)' ${SEARCH}`;
  const { all, exitCode } = await run(command, cwd);
  expect(exitCode, all).toBe(64);
  expect((await run(`${/export SHOP_REDIS_URL=.*/.exec(all)}; ${command}`, cwd)).all).toMatch(/PASSED .* schedules/);
});

test("the suggested command for an Upstash REST lock keeps the user's options and finds its unchecked DEL", async () => {
  const cwd = writeProject({
    // The re-export must not hide which client the lock uses.
    "store.mjs": 'import { Redis } from "@upstash/redis";\nexport { Redis };',
    "lock.mjs": `import { Redis } from "./store.mjs";
      const store = Redis.fromEnv();
      export async function withLock(key, ttl, fn) {
        if (await store.set(key, crypto.randomUUID(), { nx: true, px: ttl })) await fn().finally(() => store.del(key));
      }`,
  });
  const command = commandIn((await run(`npx harness explore --lock ./lock.mjs ${SEARCH}`, cwd)).all);
  expect(command).toContain("--schedules 5");
  expect((await run(command, cwd)).all).toMatch(/DEL .* lock.mjs:4.*✗ ownership.*in [\d,]+ schedules/s);
  const defect = join(latestRun(cwd), "defect-1.json");
  // Real delays vary, so a single replay may miss the defect, as its output says.
  const replay = async () => (await run(`npx harness replay '${defect}' --real`, cwd)).all;
  await expect.poll(replay, { timeout: 240_000 }).toContain("It happens on real processes");
});

test.each(["explore", "lock"])(
  "harness %s exits with 64 and quotes the error of a lock that always throws",
  async (command) => {
    const cwd = writeProject({
      "lock.mjs": 'export async function withLock() { throw new Error("no tenant is set"); }',
    });
    const { all, exitCode } = await run(`npx harness ${command} --lock ./lock.mjs --call 'withLock(name, work)'`, cwd);
    expect([exitCode, all.replace(/\s+/g, " ")]).toEqual([
      64,
      expect.stringContaining('acquire threw "no tenant is set"'),
    ]);
  },
);

test("each simulated worker gets reflect-metadata, fresh globals, and the environment variables set by a large dependency", async () => {
  const cwd = writeProject({
    "node_modules/settings/index.js": `process.env.REGION = "eu";${" ".repeat(200_000)}`,
    "lock.mjs": `import "settings"; ${CORE}
      Reflect.getMetadata("design:type", Object);
      if (process.env.INSTANCE || globalThis.instance || !process.env.REGION) throw new Error("not a fresh process");
      process.env.INSTANCE = Object.defineProperty(globalThis, "instance", { value: crypto.randomUUID() }).instance;
      export const withLock = hold;`,
  });
  const { all } = await run(
    `npx harness explore --lock ./lock.mjs --call 'withLock(redis, name, ttlMs, work)' --time 1ms`,
    cwd,
  );
  expect(all).toMatch(/PASSED .* schedules/);
});

test.each([
  ["explore --time 1ms", 0, /PASSED/],
  ["lock --virtual", 0, /PASSED/],
  ["lock --keys 3", 64, /fixed key/],
  ["lock --redis redis://redis.invalid --dry-run", 64, /fixed key/],
])("for a lock with a hard-coded key, harness %s exits with %d", async (command, code, text) => {
  const cwd = writeProject({
    "lock.mjs": `${CORE} export const nightly = (redis, fn) => hold(redis, "nightly", 60_000, fn);`,
  });
  const { all, exitCode } = await run(
    `npx harness ${command} --lock ./lock.mjs --call 'nightly(redis, work)' --seed 1`,
    cwd,
  );
  expect([exitCode, all]).toEqual([code, expect.stringMatching(text)]);
});
