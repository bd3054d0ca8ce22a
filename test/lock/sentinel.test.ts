// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { canBeAlone, lockAlone } from "../support/one-loopback-address.ts";
import { folderForTest, type LockRun, ROUNDS_ONLY, runLock, startHarness } from "../support/run-harness.ts";

/** With `--ack after`, a run needs only one control without a lock, which is enough here. */
const base = ["--topology", "sentinel", "--rounds", "1", "--workers", "2", "--rate", "300", "--ack", "after"];

const faultErrors = ({ result }: LockRun) => result.faults.flatMap(({ error }) => error ?? []);
const ofLock = ({ result }: LockRun, name: string) =>
  result.faults.filter((fault) => fault.arm === "set-nx" && fault.name === name);
const exclusion = ({ result }: LockRun) =>
  result.findings.filter(({ check, arm }) => check === "exclusion" && arm === "set-nx").map(({ class: kind }) => kind);

describe("harness lock with Redis Sentinel", () => {
  test("loses no job when the primary is killed, and reports how long the failover took", async () => {
    // The outage leaves time for a second election, which the sentinels may need on a busy machine.
    const trouble = ["--duration", "14s", "--job-time", "constant(20ms)"];
    const run = await runLock([
      ...base,
      ...trouble,
      ROUNDS_ONLY,
      "--faults",
      "redis-kill(target=node:1, at=0.5s, for=12s)",
    ]);
    expect(faultErrors(run)).toEqual([]);
    // Only the first failover is checked, because the sentinels also replace a new primary if it is unresponsive for a
    // second.
    expect(ofLock(run, "failover")[0]?.target).toMatch(/^node:[23]$/);
    const [kill] = ofLock(run, "redis-kill");
    // Sentinels declare a server down only after a second of silence.
    expect(kill!.grantsAgainAfterMs).toBeGreaterThan(900);
    expect(run.result.arms.every(({ jobs }) => jobs.lost === 0)).toBe(true);
    expect(await report(run)).toMatch(/acquisitions resumed [\d.]+ s after it/);
  });

  test("reports two holders of one lock when a failover loses unreplicated writes", async () => {
    const trouble = ["--duration", "4s", "--visibility", "1s", "--ttl", "30s", "--concurrency", "64"];
    const fault = "redis-failover(at=0.2s, lag=1s)";
    const run = await runLock([...base, ...trouble, "--job-time", "constant(5s)", ROUNDS_ONLY, "--faults", fault]);
    expect(faultErrors(run)).toEqual([]);
    expect(exclusion(run)).toContain("broken assumption");
  });

  test("reports two holders when the old primary keeps granting locks in a minority partition", async () => {
    const cut = "partition(a=node:1, b=node:2+node:3+sentinel:1+sentinel:2+sentinel:3, at=0.3s)";
    // After a slow failover, the first grants arrive after their lease has expired, and count as expired holds.
    // The round must last beyond them.
    const trouble = ["--duration", "12s", "--visibility", "1s", "--ttl", "2500ms", "--keys", "1", "--on-skip", "drop"];
    const faults = `${cut}, refuse(target=client:2-node:1, at=0.3s)`;
    // With one key and overlapping jobs, each side of the partition almost always has a holder, once the lease that was
    // replicated before the partition has expired.
    const run = await runLock([...base, ...trouble, "--job-time", "constant(1200ms)", ROUNDS_ONLY, "--faults", faults]);
    expect(faultErrors(run)).toEqual([]);
    expect(exclusion(run)).toContain("broken assumption");
  });

  test.runIf(canBeAlone())("fails over without losing jobs on a machine with only one loopback address", async () => {
    const cwd = folderForTest();
    // On a busy machine, the sentinels may need a second election.
    const faults = "redis-kill(target=node:1, at=0.3s, for=12s)";
    const args = ["--topology", "sentinel", "--no-control", "--duration", "13s", ROUNDS_ONLY, "--faults", faults];
    const { stdout, stderr } = await lockAlone(args, cwd);
    if (stdout === "") throw new Error(stderr);
    const result = lockResultSchema.parse(JSON.parse(stdout));
    expect(result.faults.map(({ name }) => name)).toContain("failover");
    expect(result.arms.map(({ jobs }) => jobs.lost)).toEqual([0]);
  });

  test("rejects a lock whose client does not support Sentinel", async () => {
    const args = ["lock", "--topology", "sentinel", "--lock", "simple-redis-mutex"];
    const { exitCode, stderr } = await startHarness(args, folderForTest());
    expect({ exitCode, stderr }).toEqual({
      exitCode: 64,
      stderr: expect.stringMatching(/does not support Redis Sentinel/),
    });
  });
});

/** Returns the run's Markdown report, which includes the advice that the terminal report omits. */
async function report({ folder }: LockRun): Promise<string> {
  const { exitCode } = await startHarness(["report", folder, "--reporter", "markdown"], folder);
  expect(exitCode).toBe(0);
  return readFileSync(join(folder, "report.md"), "utf8");
}
