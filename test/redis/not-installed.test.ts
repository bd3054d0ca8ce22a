// @module-tag long
// @module-tag build

import { rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { linkProgramsWithoutRedis } from "../fixtures/redis/programs-without-redis.ts";
import { bin, folderForTest } from "../support/run-harness.ts";

/** Returns environment variables under which Redis can be neither found nor installed. */
function hideRedis(folder) {
  const PATH = join(folder, "programs");
  linkProgramsWithoutRedis(PATH);
  for (const name of ["apt-get", "docker", "podman"]) rmSync(join(PATH, name), { force: true });
  return { PATH, HOLDFAST_CACHE: join(folder, "cache"), HARNESS_REDIS_BIN: "" };
}

function inBareFolder() {
  const cwd = folderForTest();
  const hidden = hideRedis(cwd);
  return (args, env = {}) =>
    execa(process.execPath, [bin, ...args], { cwd, env: { ...hidden, ...env }, reject: false });
}

const SAYS_SO = /PASSED No duplicates with set-nx [^:]* This run was in virtual time, because no Redis was found\./;

test("without Redis, the README's first command runs in virtual time, and both its output and a later harness check say so", async () => {
  const harness = inBareFolder();
  const { exitCode, stdout, stderr } = await harness(["lock", "--workers", "4", "--rate", "1200", "--seed", "1"]);
  expect(exitCode, stderr).toBe(0);
  expect(stderr).toContain("brew install redis");
  const said = stdout.replace(/\s+/g, " ");
  expect(said).toMatch(SAYS_SO);
  const remark = "An acquire wrote its key to Redis, but did not report success";
  expect(said).not.toContain(remark);
  expect(JSON.parse((await harness(["check", "--json"])).stdout).explored[0].harmless).toContain(remark);
  expect(said).toMatch(/Rerun: npx harness lock [^:]*--virtual/);
  expect((await harness(["check"])).stdout.replace(/\s+/g, " ")).toContain("because no Redis was found");
});

test.each([
  [["--no-virtual"], {}, 69, "No Redis was found"],
  [["--rate", "max"], {}, 69, "No Redis was found"],
  [["--runtime", "docker"], {}, 69, "--runtime docker"],
  [["--redis", "redis+unix:///no/such/redis.sock"], {}, 69, "No Redis was found"],
  [["--redis-bin", "/no/such/redis"], {}, 64, "is not an executable file"],
  [[], { HARNESS_REDIS_BIN: "/no/such/redis" }, 64, "is not an executable file"],
])(
  "without Redis, harness lock %j with the environment %j fails instead of falling back to virtual time",
  async (args, env, code, message) => {
    const { exitCode, stdout, stderr } = await inBareFolder()(["lock", ...args], env);
    expect([exitCode, stdout, stderr]).toEqual([code, "", expect.stringContaining(message)]);
  },
);

test("without Redis, npm test lists the tests that need it as skipped and runs the others", async () => {
  const files = ["test/lock/queues/streams.test.ts", "test/lock/adapters/quorum.test.ts"];
  const env = { ...hideRedis(folderForTest()), NO_COLOR: "1" };
  const vitest = ["node_modules/vitest/vitest.mjs", "run", "--reporter", "default", "--mode", "quick", ...files];
  const { exitCode, all } = await execa(process.execPath, vitest, { env, reject: false, all: true });
  expect(exitCode, all).toBe(0);
  expect(all).toMatch(/↓ .*streams\.test\.ts/);
  expect(all).toMatch(/✓ .*quorum\.test\.ts/);
});
