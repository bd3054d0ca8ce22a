// @module-tag long
// @module-tag build

import { symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const lockWith = (condition) => `
import { Redis } from "ioredis";
const redis = new Redis().on("error", () => {});
export async function withLock(_name, ttlMs, work) {
  const token = crypto.randomUUID();
  for (let tries = 1; !(await redis.set("all", token, "PX", ttlMs${condition})); tries += 1) {
    if (tries === 200) return;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  try {
    await work();
  } finally {
    await redis.eval('if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("DEL", KEYS[1]) end', 1, "all", token);
  }
}`;

test.each([
  ["with NX", "passed", ', "NX"'],
  ["without NX", "failed", ""],
])(
  "harness explore passes a lock that uses one Redis key for all lock names only if it sets that key with NX (SET %s: %s)",
  async (_, status, condition) => {
    const cwd = folderForTest();
    writeFileSync(join(cwd, "lock.mjs"), lockWith(condition));
    symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
    const lock = ["--lock", "./lock.mjs", "--call", "withLock(name, ttlMs, work)"];
    const { stdout } = await startHarness(["explore", ...lock, "--seed", "1", "--schedules", "20", "--json"], cwd);
    expect(JSON.parse(stdout).status).toBe(status);
  },
);
