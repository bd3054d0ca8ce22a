// @module-tag long
// @module-tag build

import { once } from "node:events";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { bin, folderForTest, latestRun, ROUNDS_ONLY } from "../support/run-harness.ts";

const fixture = (name: string) => resolve("test/fixtures/locks/as-written", name);
const withLock = ["--lock", fixture("with-lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
const pair = [
  "--lock",
  fixture("pair.mjs"),
  "--call",
  "token = acquireLock(name, ttlSeconds); releaseLock(name, token)",
];
const adapter = ["--lock", fixture("adapter.ts")];
const BROKEN_CALL = "withLock(name, ttlMs, work, { checksOwner: false })";
const search = ["explore", "--schedules", "10", "--seed", "1"];

/** Runs the command with decoy servers at the lock's own Redis addresses, and asserts that none gets a connection. */
async function harness(args: readonly string[], { servers = 1, cwd = folderForTest(), program = bin } = {}) {
  let connections = 0;
  const ports = await Promise.all(
    Array.from({ length: servers }, async () => {
      const server = createServer((socket) => {
        connections += 1;
        socket.destroy();
      }).listen(0, "127.0.0.1");
      onTestFinished(() => void server.close());
      await once(server, "listening");
      return (server.address() as AddressInfo).port;
    }),
  );
  const env = { OWN_PORTS: ports.join() };
  const { all, exitCode } = await execa(process.execPath, [program, ...args], { cwd, env, all: true, reject: false });
  expect(connections).toBe(0);
  return { all, exitCode, cwd };
}

const locks = [
  ["a function", withLock],
  ["a pair that connects while it loads", pair],
  ["an adapter without close", adapter],
  ["a module that needs REDIS_URL", ["--lock", fixture("needs-url.mjs"), "--call", "withLock(name, ttlMs, work)"]],
] as const;

test.each(locks)("an unmodified lock written as %s passes in virtual time", async (_, lock) => {
  const { all, exitCode } = await harness([...search, ...lock]);
  expect(exitCode, all).toBe(0);
  expect(all).not.toContain("Unhandled error event");
});

test.each(locks)("an unmodified lock written as %s passes on real processes", async (_, lock) => {
  const { all, exitCode, cwd } = await harness(["matrix", "--scenario", "same-key", "--seed", "1", ...lock]);
  expect(exitCode, all).toBe(0);
  const { cells } = JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8"));
  expect(cells, all).toMatchObject([{ verdict: "held" }]);
});

test.each(["lock(name, ttlSeconds)", "lock(name)"])(
  "harness explore finds an ownership bug by waiting out the TTL that the lock really sets (--call %s)",
  async (acquire) => {
    const lock = ["--lock", fixture("token-by-name.mjs"), "--call", `${acquire}; unlock(name)`];
    const { all, exitCode } = await harness([...search, ...lock]);
    expect(exitCode, all).toBe(1);
    expect(all).toContain("✗ ownership");
  },
);

test("a lock defect's regression test and replay file both keep the --call expression", async () => {
  const { all, exitCode, cwd } = await harness([...search, "--lock", fixture("with-lock.mjs"), "--call", BROKEN_CALL]);
  expect(exitCode, all).toBe(1);
  expect(all).toContain("✗ ownership");
  const folder = latestRun(cwd);
  const emitted = readdirSync(folder).find((name) => name.startsWith("defect-1.regression"))!;
  expect(readFileSync(join(folder, emitted), "utf8")).toContain(`with-lock.mjs(call=${BROKEN_CALL})`);
  const replayed = await harness(["replay", join(folder, "defect-1.json"), "--virtual"], { cwd });
  expect(replayed.exitCode, replayed.all).toBe(1);
});

/** Creates a project with the lock in src/, and with Holdfast and ioredis installed. */
function makeProject() {
  const cwd = folderForTest();
  for (const folder of ["src", "node_modules"]) mkdirSync(join(cwd, folder));
  symlinkSync(resolve("."), join(cwd, "node_modules/holdfast"));
  symlinkSync(resolve("node_modules/ioredis"), join(cwd, "node_modules/ioredis"));
  copyFileSync(fixture("with-lock.mjs"), join(cwd, "src/lock.mjs"));
  writeFileSync(join(cwd, "package.json"), "{}");
  return cwd;
}

test.each([
  ["explore", ["--schedules", "1"], "./src/lock.mjs"],
  ["matrix", ["--virtual", "--scenario", "same-key"], ["./src/lock.mjs"]],
  [
    "lock",
    ["--virtual", ROUNDS_ONLY, "--faults", "incident", "--duration", "12s", "--rounds", "3"],
    ["./src/lock.mjs"],
  ],
])(
  "harness %s reads the lock's call option from the configuration file, even from a subfolder",
  async (command, args, lock) => {
    const project = makeProject();
    const config = { [command]: { lock, call: "withLock(name, ttlMs, work)" } };
    writeFileSync(join(project, "harness.config.json"), JSON.stringify(config));
    const { all, exitCode } = await harness([command, "--seed", "1", ...args], { cwd: join(project, "src") });
    expect(exitCode, all).toBe(0);
  },
);

test("the library API accepts the call option, and its regression test fails until the lock is fixed", async () => {
  const cwd = makeProject();
  const program = join(cwd, "search.mjs");
  writeFileSync(
    program,
    `import { explore, runLock, runMatrix } from "holdfast";
    const given = { lock: "./src/lock.mjs", call: "withLock(name, ttlMs, work)", seed: 1 };
    const matrix = await runMatrix({ ...given, virtual: true, scenario: "same-key" });
    const lock = await runLock({ ...given, virtual: true, faults: "incident", skipTests: ["trials", "search"], duration: "12s", rounds: 3 });
    const search = await explore({ ...given, call: "${BROKEN_CALL}", schedules: 1, out: "harness-results" });
    console.log(matrix.status, lock.status, search.status, search.defects[0].tag);`,
  );
  expect((await harness([], { cwd, program })).all).toContain("passed passed failed ownership: deleted");

  const emitted = join(cwd, "lock.test.mjs");
  copyFileSync(join(latestRun(cwd), "defect-1.regression.mjs"), emitted);
  const failed = await harness([], { cwd, program: emitted });
  expect([failed.exitCode, failed.all]).toEqual([1, expect.stringContaining("did not hold")]);
  const source = join(cwd, "src/lock.mjs");
  writeFileSync(source, readFileSync(source, "utf8").replace("(checksOwner ?", "(true ?"));
  const mended = await harness([], { cwd, program: emitted });
  expect(mended.exitCode, mended.all).toBe(0);
});

test("a lock module with several Redis addresses is rejected only if it uses more than one", async () => {
  expect((await harness([...search, ...withLock], { servers: 2 })).exitCode).toBe(0);
  const usesBoth = withLock.with(-1, "other.get(name); withLock(name, ttlMs, work)");
  const { all, exitCode } = await harness([...search, ...usesBoth], { servers: 2 });
  expect(all).toMatch(/several addresses.*Write an adapter/s);
  expect(exitCode).toBe(64);
});
