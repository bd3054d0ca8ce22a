// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { type LockResult, lockResultSchema } from "../../harness/results/lock-schema.ts";
import { readResult } from "../../harness/results/store.ts";
import {
  armOf,
  bin,
  folderForTest,
  latestRun,
  leftovers,
  ROUNDS_ONLY,
  runLock,
  startHarness,
  until,
} from "../support/run-harness.ts";

const fixture = (name: string) => resolve("test/fixtures/locks", name);

describe("harness lock", () => {
  test("shows duplicate jobs without a lock and none with it when Redis and a worker are paused", async () => {
    const trouble = "redis-pause(at=0.5s, for=2s), worker-stop(at=1s, for=2.4s, target=worker:1)";
    const args = ["--duration", "8s", "--rounds", "2", "--rate", "600", "--job-time", "constant(2200ms)"];
    const { result, folder, exitCode } = await runLock([...args, ROUNDS_ONLY, "--faults", trouble, "--seed", "11"]);
    const [control, lock] = [armOf(result, "none"), armOf(result, "set-nx")];
    expect(control.jobs.concurrentDuplicates).toBeGreaterThan(0);
    expect(lock.jobs).toMatchObject({ duplicated: 0, lost: 0 });
    expect(control.jobs.lost).toBe(0);
    expect(lock.jobs.offered).toBe(lock.jobs.executed + lock.jobs.dropped + lock.jobs.lost);
    expect(lock.jobs.skipped).toBeGreaterThan(0);
    expect({ status: result.status, exitCode }).toEqual({ status: "passed", exitCode: 0 });
    for (const fault of result.faults) {
      expect(fault).not.toHaveProperty("error");
      expect(fault.healedAtMs! - fault.injectedAtMs!).toBeGreaterThan(1_500);
    }
    const html = readFileSync(join(folder, "report.html"), "utf8");
    expect(html).toContain("set-nx");
    const [header, first] = readFileSync(join(folder, "history.ndjson"), "utf8").split("\n", 2);
    expect(JSON.parse(header!)).toMatchObject({ schema: "harness.history/1", runId: result.id });
    expect(JSON.parse(first!)).toHaveProperty("atNs");
  });

  test("passes a correct lock and fails a SETNX-then-PEXPIRE lock in the default fault trials", async () => {
    const locks = ["--lock", "set-nx", "--lock", "broken-setnx-then-pexpire"];
    const { result, folder, exitCode } = await runLock(["--duration", "4s", "--rounds", "1", "--seed", "2", ...locks]);
    const trials = result.trials?.map(({ scenario, arm, verdict }) => `${arm} ${scenario}: ${verdict}`);
    expect(trials).toContain("set-nx contention: held");
    expect(trials).toContain("set-nx short-lease: held");
    expect(trials).toContain("broken-setnx-then-pexpire short-lease: broke");
    expect(new Set(result.findings.map(({ arm }) => arm))).toEqual(new Set(["broken-setnx-then-pexpire"]));
    expect(exitCode).toBe(1);
    const again = await startHarness(["check", folder, "--json"], folderForTest());
    expect(lockResultSchema.parse(JSON.parse(again.stdout)).trials).toEqual(result.trials);
  });

  test("reports a mutual exclusion violation with evidence when the TTL is shorter than the job", async () => {
    const args = ["--ttl", "500ms", "--job-time", "constant(3s)", "--duration", "4s", "--rounds", "1", "--rate", "120"];
    const { result, exitCode } = await runLock([
      ...args,
      ROUNDS_ONLY,
      "--faults",
      "worker-stop(at=1s, for=1s)",
      "--seed",
      "3",
    ]);
    const finding = result.findings.find(({ check }) => check === "exclusion");
    expect(finding).toMatchObject({ class: "expired hold", arm: "set-nx" });
    expect(finding!.evidence.map(({ op }) => op)).toContain("acquire");
    expect({ status: result.status, exitCode }).toEqual({ status: "failed", exitCode: 1 });
  });

  test("reports duplicates and advises --ack inside when jobs are acknowledged after the release", async () => {
    const args = [
      "--ack",
      "after",
      "--duration",
      "8s",
      "--rounds",
      "2",
      "--rate",
      "1800",
      "--job-time",
      "constant(300ms)",
    ];
    // The queue shares the lock's paused Redis server, so jobs are redelivered.
    const trouble = ["--queue-on", "lock", ROUNDS_ONLY, "--faults", "redis-pause(at=1s, for=2s)"];
    const { result, exitCode } = await runLock([...args, ...trouble, "--seed", "5"]);
    const lock = armOf(result, "set-nx");
    expect(lock.jobs.sequentialDuplicates).toBeGreaterThan(0);
    expect(result.findings).toContainEqual(
      expect.objectContaining({ check: "duplicates", class: "sequential", arm: "set-nx" }),
    );
    expect(result.advice.notes.map(({ text }) => text).join(" ")).toMatch(/--ack inside/);
    expect(exitCode).toBe(1);
  });

  test("is UNKNOWN if the faults cause no duplicates even without a lock", async () => {
    const args = [
      ROUNDS_ONLY,
      "--faults",
      "jitter(base=0.2ms)",
      "--job-time",
      "constant(20ms)",
      "--duration",
      "3s",
      "--rounds",
      "1",
    ];
    const { result, exitCode } = await runLock(args);
    expect({ status: result.status, exitCode }).toEqual({ status: "unknown", exitCode: 2 });
    expect(result.statusReason).toMatch(/without a lock/i);
    expect(result.faults.map(({ name }) => name)).toEqual(["latency", "latency", "latency"]);
  });

  test("says that a run with --faults none measures only performance", async () => {
    const args = ["--faults", "none", "--job-time", "constant(20ms)", "--duration", "2s", "--rounds", "1"];
    const { result, exitCode } = await runLock(args);
    expect({ status: result.status, exitCode }).toEqual({ status: "passed", exitCode: 0 });
    expect(result.statusReason).toMatch(/measures only performance/);
    expect(result.statusReason).toMatch(/safety/i);
  });

  test("measures only lock cycles per second with --rate max", async () => {
    const { result, exitCode } = await runLock([
      "--rate",
      "max",
      "--faults",
      "none",
      "--duration",
      "2s",
      "--rounds",
      "1",
    ]);
    expect(exitCode).toBe(0);
    expect(result.arms.map(({ name }) => name)).toEqual(["set-nx"]);
    expect(armOf(result, "set-nx").cyclesPerSecond).toBeGreaterThan(0);
    expect(result.findings).toEqual([]);
  });

  test("prints an identical plan for the same seed, and a different one for another seed", async () => {
    const args = ["lock", "--dry-run", "--json", "--seed", "7"];
    const [first, again] = await Promise.all([0, 1].map(() => startHarness(args, folderForTest())));
    expect(first!.stdout).toBe(again!.stdout);
    const other = await startHarness([...args.slice(0, -1), "8"], folderForTest());
    expect(other.stdout).not.toBe(first!.stdout);
  });
});

describe("harness lock with a user's lock file", () => {
  const quick = ["--faults", "none", "--job-time", "constant(20ms)", "--duration", "2s", "--rounds", "1"];

  test("loads a TypeScript lock and finds its mutual exclusion bug", async () => {
    const trouble = [
      ROUNDS_ONLY,
      "--faults",
      "worker-stop(at=1s, for=1s)",
      "--job-time",
      "constant(2500ms)",
      "--duration",
      "4s",
    ];
    const { result, exitCode } = await runLock([...trouble, "--rounds", "1", "--lock", fixture("grants-always.ts")]);
    expect(result.findings).toContainEqual(expect.objectContaining({ check: "exclusion", arm: "grants-always" }));
    expect(exitCode).toBe(1);
  });

  test.each([
    ["refuses-to-start.ts", /LICENCE_KEY is not set/],
    ["without-release.cjs", /`release`/],
  ])("exits with 64 and the reason for the unusable lock %s", async (file, reason) => {
    const { exitCode, stderr } = await startHarness(["lock", ...quick, "--lock", fixture(file)], folderForTest());
    expect(stderr).toMatch(reason);
    expect(exitCode).toBe(64);
  });

  test.each([
    ["returns-true.ts", 64, /acquire\(\) in .*returns-true\.ts returned true; it must return \{ outcome: "granted"/],
    [
      "ends-its-process.ts",
      1,
      /ends-its-process\.ts crashes its workers: 5 of them .* last error: .*the pool is empty/,
    ],
  ])("aborts on the misbehaving lock %s, names the file and exits with %i", async (file, code, reason) => {
    const args = ["lock", "--duration", "1s", "--rounds", "1", "--faults", "none", "--workers", "2", "--no-control"];
    const { exitCode, stderr } = await startHarness([...args, "--lock", fixture(file)], folderForTest());
    expect(stderr).toMatch(reason);
    expect(exitCode).toBe(code);
  });

  test.each([
    ["1200", 1, /The lock ran a successful job a second time/],
    ["max", 64, /works-twice\.ts: The lock called the function of a job a second time/],
  ])("a lock that calls its job twice is reported at --rate %s, with exit code %i", async (rate, code, reason) => {
    const args = ["lock", "--duration", "1s", "--rounds", "1", "--faults", "none", "--workers", "2", "--rate", rate];
    const run = await startHarness([...args, "--lock", fixture("works-twice.ts")], folderForTest());
    expect(run.stdout + run.stderr).toMatch(reason);
    expect(run.exitCode).toBe(code);
  });

  test("exits with 64 and cleans up if createLock() never resolves", async () => {
    const harness = startHarness(["lock", ...quick, "--lock", fixture("never-made.ts")], folderForTest());
    const { exitCode, stderr } = await harness;
    expect(stderr).toMatch(/^createLock\(\) in .*never-made\.ts had not returned after 10 s\. Look for a promise/m);
    expect(exitCode).toBe(64);
    await until(() => leftovers(harness.pid!).length === 0);
  });

  test("reports a finding and cleans up if close() never resolves", async () => {
    const cwd = folderForTest();
    const args = ["lock", "--json", "--no-control", "--faults", "none", "--duration", "500ms", "--rounds", "1"];
    const harness = startHarness([...args, "--workers", "2", "--lock", fixture("never-closed.ts")], cwd);
    const { exitCode, stdout } = await harness;
    expect(lockResultSchema.parse(JSON.parse(stdout)).findings).toContainEqual(
      expect.objectContaining({
        check: "hygiene",
        arm: "never-closed",
        count: 2,
        message: expect.stringMatching(/^In worker [12], the lock's close\(\) had not returned after 5 s/),
      }),
    );
    expect(exitCode).toBe(1);
    await until(() => leftovers(harness.pid!).length === 0);
  });

  test("exits with 69 without blaming the lock if a worker runs out of memory", async () => {
    const cwd = folderForTest();
    const args = ["lock", "--no-control", "--faults", "none", "--duration", "1s", "--rounds", "1", "--workers", "1"];
    const { exitCode, stderr } = await execa(
      process.execPath,
      [bin, ...args, "--lock", fixture("fills-the-heap.ts"), "--json"],
      { cwd, reject: false, env: { NODE_OPTIONS: "--max-old-space-size=120" } },
    );
    expect(stderr).toMatch(/^Worker 1 ran out of memory: .* Run with fewer concurrent jobs/m);
    expect(exitCode).toBe(69);
    const { status, findings } = readResult(latestRun(cwd)) as LockResult;
    expect(status).toBe("interrupted");
    expect(findings.filter(({ class: kind }) => kind === "unplanned exit")).toEqual([]);
  });

  test("counts and replaces crashed workers, and loses none of their jobs", async () => {
    const { result } = await runLock([...quick, "--lock", fixture("crashes-on-third.ts")]);
    const arm = armOf(result, "crashes-on-third");
    expect(arm.crashes).toBeGreaterThan(0);
    expect(arm.jobs.lost).toBe(0);
  });
});
