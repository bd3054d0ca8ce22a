// @module-tag long
// @module-tag build

// One bug is one numbered defect, which `harness accept` can take by its number, and which survives an interruption.
import { symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

function testLock(bugs) {
  const cwd = folderForTest();
  const lock = [
    "--lock",
    resolve("test/fixtures/locks/symptoms.mjs"),
    "--call",
    `withLock(name, ttlMs, work, "${bugs}")`,
  ];
  const harness = (...args) => startHarness(args, cwd);
  return {
    harness,
    explore: (seed, schedules = "1") => harness("explore", ...lock, "--seed", seed, "--schedules", schedules),
    lock: (seed) => harness("lock", ...lock, "--virtual", "--seed", seed),
  };
}

const listTitles = ({ stdout }) => stdout.match(/^\d\) .*/gm);
const listCommands = ({ stdout }, label) =>
  [...stdout.matchAll(new RegExp(`${label}: +npx harness (.*?)( --reason.*)?$`, "gm"))].map(([, line]) =>
    line.split(" "),
  );

test("if a lock has two defects and one is accepted by its number, the other still fails harness lock and harness explore", async () => {
  const { harness, explore, lock } = testLock("counter, fails open");
  const first = await lock("1");
  expect(listTitles(first)).toEqual([
    expect.stringContaining("deleted the lock"),
    expect.stringContaining("on no server"),
  ]);
  expect(first.stderr).toContain("Found: A worker deleted");
  expect((await harness(...listCommands(first, "Replay")[0])).stdout).toMatch(
    /^1\) A worker deleted.*> \d+ \| +await redis.eval/ms,
  );
  expect((await harness(...listCommands(first, "Accept")[1])).stdout).toContain("Accepted 2) The lock was granted");
  const second = await explore("2");
  expect([second.exitCode, listTitles(second)]).toEqual([1, [expect.stringContaining("deleted the lock")]]);
  await harness(...listCommands(second, "Accept")[0]);
  const third = await lock("3");
  expect(third.exitCode, third.stdout).toBe(0);
});

test("hangs in acquire and release are reported as one defect, which can be accepted once or fixed as advised", async () => {
  const { harness, explore } = testLock("forgets");
  const first = await explore("1");
  expect(listTitles(first)).toEqual([expect.stringContaining("did not return in time")]);
  expect(first.stdout).toMatch(/Fix: +Give each Redis command/);
  await harness(...listCommands(first, "Accept")[0]);
  const second = await explore("2", "300");
  expect(second.exitCode, second.stdout).toBe(0);
  expect((await testLock("forgets, timeout").explore("1")).exitCode).toBe(0);
});

test("a lock that ignores a refused acquire is reported with exactly one defect", async () => {
  expect(listTitles(await testLock("ignores refusal").explore("1"))).toHaveLength(1);
});

function testWorker(options, ...args) {
  const cwd = folderForTest();
  symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
  const workload = ["--bullmq", "orders", "--effect", "shipped (\\S+)"];
  const program = ["--", "node", resolve("test/fixtures/app/marks-late.mjs"), ...args];
  const harness = (...words) => startHarness(words, cwd);
  return {
    harness,
    search: (seed) => harness("app", "--virtual", "--seed", seed, ...options, ...workload, ...program),
  };
}

test("a duplicate-job finding no longer fails the run once it is accepted by number or fixed as advised", async () => {
  const options = ["--guarantee", "at-most-once", "--only-faults", "worker-kill", "--schedules", "25"];
  const { harness, search } = testWorker(options);
  const first = await search("1");
  expect(first.stdout).toMatch(/^1\) A job runs twice if its worker crashes.*Fix: +Claim the work/ms);
  await harness(...listCommands(first, "Accept")[0]);
  for (const run of [await search("2"), await testWorker(options, "claim").search("1")])
    expect(run.exitCode, run.stdout).toBe(0);
});

test.each([
  ["explore", "SIGINT", /Found: /, () => testLock("counter").explore("1", "100000")],
  ["lock", "SIGTERM", /Found: /, () => testLock("counter").lock("1")],
  ["app --virtual", "SIGTERM", /Found.*done twice/, () => testWorker(["--time", "10m"]).search("1")],
])("harness %s prints the defects confirmed so far when it receives %s", async (_, signal, announcement, start) => {
  const run = start();
  let heard = "";
  run.stderr.on("data", (chunk) => {
    const wasHeard = announcement.test(heard);
    heard += chunk;
    if (!wasHeard && announcement.test(heard)) run.kill(signal);
  });
  expect((await run).stdout).toMatch(/^1\) .* \| .*Replay: .*INTERRUPTED +1 defect so far/ms);
});
