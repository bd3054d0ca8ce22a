import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { bin, folderForTest, latestRun } from "./run-harness.ts";

const fixture = (name: string) => resolve("test/fixtures/locks/as-written", name);
const withLock = ["--lock", fixture("with-lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
const pair = [
  "--lock",
  fixture("pair.mjs"),
  "--call",
  "token = acquireLock(name, ttlSeconds); releaseLock(name, token)",
];
const adapter = ["--lock", fixture("adapter.ts")];
const search = ["explore", "--schedules", "10", "--seed", "1"];

/** Runs the command while servers listen at the addresses of the lock, and expects that nothing reaches them. */
async function harness(args: readonly string[], { servers = 1, cwd = folderForTest() } = {}) {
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
  const { all, exitCode } = await execa(process.execPath, [bin, ...args], { cwd, env, all: true, reject: false });
  expect(connections).toBe(0);
  return { all, exitCode, cwd };
}

const locks = [
  ["a function", withLock],
  ["a pair that connects while it loads", pair],
  ["an adapter without close", adapter],
] as const;

test.each(locks)("%s passes in virtual time", async (_, lock) => {
  const { all, exitCode } = await harness([...search, ...lock]);
  expect(exitCode, all).toBe(0);
});

test.each(locks)("%s holds on real processes", async (_, lock) => {
  const { all, exitCode, cwd } = await harness(["matrix", "--scenario", "same-key", "--seed", "1", ...lock]);
  expect(exitCode, all).toBe(0);
  const { cells } = JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8"));
  expect(cells, all).toMatchObject([{ verdict: "held" }]);
});

test("a defect keeps the call in its test and in its plan", async () => {
  const call = "withLock(name, ttlMs, work, { checksOwner: false })";
  const { all, exitCode, cwd } = await harness([...search, "--lock", fixture("with-lock.mjs"), "--call", call]);
  expect(exitCode, all).toBe(1);
  expect(all).toContain("✗ ownership");
  const folder = latestRun(cwd);
  const emitted = readdirSync(folder).find((name) => name.startsWith("defect-1.regression"))!;
  expect(readFileSync(join(folder, emitted), "utf8")).toContain(`with-lock.mjs(call=${call})`);
  const replayed = await harness(["replay", join(folder, "defect-1.json"), "--virtual"], { cwd });
  expect(replayed.exitCode, replayed.all).toBe(1);
});

test("a module with several addresses is refused", async () => {
  const { all, exitCode } = await harness([...search, ...withLock], { servers: 2 });
  expect(all).toMatch(/several addresses of its own.*Write an adapter/s);
  expect(exitCode).toBe(64);
});
