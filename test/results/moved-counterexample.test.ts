// @module-tag long
// @module-tag build

import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { IOREDIS, project } from "../support/simulations/project.ts";

const lockWith = (release) => `${IOREDIS}
export async function withLock(name, ttlMs, work) {
  const token = crypto.randomUUID();
  if (await redis.set(name, token, "PX", ttlMs, "NX")) await work().finally(() => ${release});
}`;
const BROKEN = lockWith("redis.del(name)");
const FIXED = lockWith(
  `redis.eval('if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end', 1, name, token)`,
);

test("a lock's counterexample replays the lock of the checkout that it is in", async () => {
  const [laptop, runner] = [project({ "src/lock.mjs": BROKEN }), project({ "src/lock.mjs": FIXED })];
  const search = ["--call", "withLock(name, ttlMs, work)", "--seed", "1", "--schedules", "5", "--threads", "1"];
  await startHarness(["explore", "--lock", "./src/lock.mjs", ...search], laptop);
  const original = join(laptop, "harness-results/latest/defect-1.json");
  const copy = join(runner, "counterexamples/defect-1.json");
  mkdirSync(join(runner, "counterexamples"));
  cpSync(original, copy);
  const findLock = async (file) => {
    const { stdout } = await startHarness(["replay", file, "--virtual", "--dry-run", "--json"], runner);
    return JSON.parse(stdout).arms[0].lock.path;
  };

  const text = readFileSync(copy, "utf8");
  expect(text).not.toContain(laptop);
  expect(await findLock(copy)).toBe(join(runner, "src/lock.mjs"));
  expect(await findLock(original)).toBe(join(laptop, "src/lock.mjs"));

  // Earlier releases stored absolute paths.
  writeFileSync(copy, text.replace('"./src/', `"${laptop}/src/`));
  rmSync(join(laptop, "src"), { recursive: true });
  writeFileSync(join(runner, "src/lock.mjs"), BROKEN);
  // Even away from its run, the file is replayed in virtual time, where it was found.
  expect(await startHarness(["replay", copy], runner)).toMatchObject({
    exitCode: 1,
    stdout: expect.stringMatching(/ownership.*simulated in virtual time/s),
  });
});
