// @module-tag long
// @module-tag build

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parseLockPlan } from "../../harness/contracts/lock-plan.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { simulateRestOfLongRun } from "../../harness/lock/virtual/long-run.ts";
import { runTasksOnAllCores } from "../../harness/lock/virtual/process.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { MatrixResult } from "../../harness/results/matrix-schema.ts";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";
import { meta } from "./result/meta.ts";

test("harness lock --virtual marks its result as simulated, and records the same history for the same seed", async () => {
  const run = async () => {
    const cwd = folderForTest();
    const { stdout, stderr, exitCode } = await startHarness(["lock", "--virtual", "--seed", "5", "--json"], cwd);
    expect(exitCode, stderr).toBe(0);
    const result = JSON.parse(stdout) as LockResult;
    const [, ...events] = readFileSync(join(latestRun(cwd), "history.ndjson"), "utf8").split("\n");
    return { result, events };
  };
  const [first, second] = [await run(), await run()];
  expect(first.result).toMatchObject({ simulated: true, status: "passed", seed: 5 });
  expect(first.result.warnings.join()).toContain("simulated in virtual time");
  expect(first.result.arms[0]?.jobs.duplicated).toBeGreaterThan(0);
  expect(first.events.length).toBeGreaterThan(1_000);
  expect(second.events).toEqual(first.events);
});

/** The verdict of each lock and scenario on real processes. */
const ON_REAL_PROCESSES = {
  "set-nx slow-job": "broke",
  "set-nx delayed-delete": "held",
  "set-nx kill-holder": "held",
  "set-nx outage": "hung",
  "set-nx minority-primary": "broke",
  "set-nx failover-lost-write": "broke",
  "set-nx flush": "broke",
  "set-nx late-replies": "broke",
  "broken-get-then-del slow-job": "broke",
  "broken-get-then-del delayed-delete": "broke",
  "redlock hole-1-of-5": "held",
  "redlock node-amnesia": "broke",
} as const;

test("harness matrix --virtual gives the same verdicts as real processes", async () => {
  const names = Object.keys(ON_REAL_PROCESSES).map((name) => name.split(" ") as [string, string]);
  const flags = (flag: string, values: readonly string[]) => [...new Set(values)].flatMap((value) => [flag, value]);
  const asked = [
    ...flags(
      "--lock",
      names.map(([lock]) => lock),
    ),
    ...flags(
      "--scenario",
      names.map(([, scenario]) => scenario),
    ),
  ];
  const { stdout, stderr } = await startHarness(
    ["matrix", "--virtual", "--seed", "3", "--json", ...asked],
    folderForTest(),
  );
  const { cells } = JSON.parse(stdout) as MatrixResult;
  const verdicts = Object.fromEntries(cells.map(({ lock, scenario, verdict }) => [`${lock} ${scenario}`, verdict]));
  expect(verdicts, stderr).toMatchObject(ON_REAL_PROCESSES);
});

test("in harness matrix --virtual, a lock library's state does not leak from one scenario into the next", async () => {
  const eventsAfter = async (...before: string[]) => {
    const cwd = folderForTest();
    const args = ["matrix", "--virtual", "--seed", "1", "--reporter", "terminal", "--lock", "simple-redis-mutex"];
    await startHarness([...args, ...before, "--scenario", "slow-job"], cwd);
    const file = join(latestRun(cwd), "cells/simple-redis-mutex~slow-job~1/history.ndjson");
    return readFileSync(file, "utf8").split("\n").slice(1);
  };
  expect(await eventsAfter("--scenario", "kill-holder")).toEqual(await eventsAfter());
});

test("BullMQ runs in virtual time with its own scripts, and gives a stalled job to a second worker", async () => {
  const args = ["matrix", "--virtual", "--lock", "bullmq", "--scenario", "bullmq-stall", "--seed", "1", "--json"];
  const { stdout, stderr } = await startHarness(args, folderForTest());
  expect((JSON.parse(stdout) as MatrixResult).cells, stderr).toMatchObject([
    {
      verdict: "broke",
      checks: ["duplicates", "exclusion", "late effects"],
      replay: expect.stringMatching(/--virtual$/),
    },
  ]);
});

test("a long virtual lock run stops at its first failing segment, and keeps only that segment's events", async () => {
  const args = ["lock", "--no-control", "--faults", "none", "--keys", "1", "--rate", "120", "--duration", "9s"];
  const { stdout } = await startHarness([...args, "--seed", "1", "--dry-run", "--json"], folderForTest());
  const plan = parseLockPlan(JSON.parse(stdout));
  // From the third segment on, the TTL is 1 ms, so jobs outlive their lease.
  const planOf = (part: number) => (part < 3 ? plan : { ...plan, ttlMs: 1 });
  const parts = [];
  const supervisor = await startSupervisor({ runId: randomUUID() });
  onTestFinished(async () => void (await supervisor.close()));
  const owner = { supervisor, signal: new AbortController().signal };
  await simulateRestOfLongRun({ count: 9, planOf }, meta, owner, ({ result, lines }) => {
    parts.push([result.status, lines?.includes('"op":"acquire"')]);
    return lines !== undefined;
  });
  expect(parts).toEqual([
    ["passed", undefined],
    ["failed", true],
  ]);
});

test.each([
  [0, 2],
  [undefined, 1],
])(
  "with a memory limit of %s bytes per process, two sequential simulation tasks use %i processes",
  async (fullBytes, processes) => {
    const supervisor = await startSupervisor({ runId: randomUUID() });
    onTestFinished(async () => void (await supervisor.close()));
    const tasks = {
      count: 2,
      mostProcesses: 1,
      fullBytes,
      owner: { supervisor, signal: new AbortController().signal },
    };
    const used = new Set();
    const task = (process) => process.call("residentBytes").then(() => used.add(process));
    await runTasksOnAllCores(tasks, task, () => false);
    expect(used.size).toBe(processes);
  },
);

test("the first progress line of a long virtual run shows 'part 1 of N' without a time estimate", async () => {
  const run = startHarness(["lock", "--virtual", "--duration", "1h"], folderForTest());
  run.stderr.on("data", (text: Buffer) => {
    if (text.includes("simulating")) run.kill("SIGINT");
  });
  expect((await run).stderr).toMatch(/^simulating part 1 of \d+ · [\d:]+$/m);
});

test("--sweep prints a table per lock, and harness check on it is UNKNOWN because only one load level's history is stored", async () => {
  const cwd = folderForTest();
  const args = ["lock", "--virtual", "--sweep", "workers=1,2", "--keys", "1", "--duration", "400ms", "--rounds", "2"];
  const { exitCode, stdout } = await startHarness(args, cwd);
  expect(exitCode).toBe(0);
  expect(stdout).toMatch(/^set-nx +Grants\/s.*\n─+\n1 worker .*\n2 workers /m);
  expect(stdout).toContain("✓ mutual exclusion");
  const checked = await startHarness(["check"], cwd);
  expect(checked.exitCode).toBe(2);
  expect(checked.stdout).toContain("A sweep stores the history of only one load level");
});

test("harness lock --sweep at a fixed rate explains that a job waits for redelivery if its lock is already held", async () => {
  const args = "lock --virtual --sweep keys=1,2 --rate 50/s --duration 400ms --rounds 1 --seed 1".split(" ");
  const { stdout } = await startHarness([...args, "--job-time", "constant(50ms)"], folderForTest());
  expect(stdout).toContain("A job whose lock is already held waits until the queue delivers it again, after 2s");
});

test("a property that is untested for two locks for different reasons is listed once per lock", async () => {
  const args = "lock --virtual --rate max --keys 1 --duration 600ms --lock set-nx --lock redis-semaphore --json";
  const { leftOut } = JSON.parse((await startHarness(args.split(" "), folderForTest())).stdout);
  expect(leftOut.filter((line) => /^(renewal|release):/.test(line))).toEqual([
    "renewal: the lock is not renewed (set-nx)",
    "release: no command trace",
    "renewal: no job is longer than the lease (redis-semaphore)",
  ]);
});

test("harness lock --virtual rejects --rate max without --keys 1", async () => {
  const { exitCode, stderr } = await startHarness(["lock", "--virtual", "--rate", "max"], folderForTest());
  expect(exitCode).toBe(64);
  expect(stderr).toContain("--rate max measures cannot be simulated: add --keys 1");
});

test("a lock library's console output in virtual time does not appear in Holdfast's output", async () => {
  const args = ["matrix", "--virtual", "--lock", "simple-redis-mutex", "--scenario", "outage", "--json", "--quiet"];
  const { stdout, stderr } = await startHarness(args, folderForTest());
  expect((JSON.parse(stdout) as MatrixResult).cells).toHaveLength(1);
  expect(stderr).not.toContain("subscriber error");
});

test.each([
  ["withLock(name, ttlMs, work)", 0, /PASSED +Use --ttl \d+s with lock\.fixed\./],
  ["withLock(name, 30000, work)", 2, /UNKNOWN +Not tested: choice of TTL\.\s.*sets its own TTL/s],
])("--sweep ttl answers for %s", async (call, expectedCode, expected) => {
  const lock = join(import.meta.dirname, "../../examples/lock/lock.fixed.ts");
  const args = ["lock", "--lock", lock, "--call", call, "--job-time", "1s-8s", "--sweep", "ttl", "--seed", "1"];
  const { exitCode, stdout } = await startHarness(args, folderForTest());
  expect(stdout).toMatch(expected);
  expect(exitCode).toBe(expectedCode);
});
