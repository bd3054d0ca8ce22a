import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { CORE, writeProject } from "../fixtures/locks/application/project.ts";
import { bin } from "../support/run-harness.ts";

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
/** Each of its three clients would be stale in the next process, if processes shared globals or packages. */
const MONOREPO = {
  "tsconfig.json": '{ "extends": ["not-installed", "./config/base.json"] }',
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

test("the suggested command passes a provider in a monorepo, in virtual time and on real processes", async () => {
  const cwd = writeProject(MONOREPO);
  const first = await run("npx harness explore --lock ./src/lock.ts", cwd);
  expect(first.exitCode).toBe(64);
  const searched = await run(`${commandIn(first.all)} ${SEARCH}`, cwd);
  expect(searched.all).toMatch(/PASSED .* schedules/);
  const real = await run(commandIn(first.all).replace("explore", "matrix --scenario same-key --seed 1"), cwd);
  expect(real.exitCode, real.all).toBe(0);
});

test("a call that does not fit is refused with one that does", async () => {
  const cwd = writeProject({ "lock.mjs": `${CORE} export const withLock = hold;` });
  const { all, exitCode } = await run(
    "npx harness explore --lock ./lock.mjs --call 'withLock(name, ttlMs, work)'",
    cwd,
  );
  expect([exitCode, commandIn(all)]).toEqual([64, expect.stringContaining("'withLock(redis, name, ttlMs, work)'")]);
});

test("a printed wrapper passes once its argument is corrected", async () => {
  const cwd = writeProject({
    "lock.mjs": `${CORE} export function withLock(redis, key, region, fn) {
      if (region !== "eu") throw new Error("unknown region");
      return hold(redis, key, 9000, fn);
    }`,
  });
  const { all } = await run("npx harness explore --lock ./lock.mjs", cwd);
  expect(all).toContain('it threw "unknown region"');
  writeFileSync(join(cwd, "holdfast-lock.mts"), all.split("\n\n")[1]!.replace('"test"', '"eu"'));
  expect((await run(`${commandIn(all)} ${SEARCH}`, cwd)).all).toMatch(/PASSED .* schedules/);
});

test("a lock that is switched off without its own variable is not blamed for that", async () => {
  const cwd = writeProject({
    "lock.cjs": `${CORE} const redis = process.env.SHOP_REDIS_URL && ${CLIENT};
      exports.withLock = (key, fn) => (redis ? hold(redis, key, 9000, fn) : fn());`,
  });
  const command = `npx harness explore --lock ./lock.cjs --call 'withLock(name, work)' ${SEARCH}`;
  const { all, exitCode } = await run(command, cwd);
  expect(exitCode, all).toBe(64);
  expect((await run(`${/export SHOP_REDIS_URL=.*/.exec(all)}; ${command}`, cwd)).all).toMatch(/PASSED .* schedules/);
});

test.each(["", "--call 'withLock(name, work)'"])(
  "a lock that reaches Redis over HTTP is refused with %j",
  async (call) => {
    const server = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const cwd = writeProject({
      "lock.mjs": `export const withLock = (key, fn) =>
      fetch("http://127.0.0.1:${server.address().port}", { method: "POST", body: JSON.stringify([["set", key, 1, "nx"]]) }).then(fn);`,
    });
    const { all, exitCode } = await run(`npx harness explore --lock ./lock.mjs ${call}`, cwd);
    expect(all).toContain("sends its Redis commands over HTTP");
    expect(exitCode).toBe(64);
  },
);
