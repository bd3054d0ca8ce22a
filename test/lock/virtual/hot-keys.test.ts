// @module-tag gate
// @module-tag own-process

import { expect, test } from "vitest";
import type { Job } from "../../../harness/contracts/job.ts";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";

await prepareThread();
const { simulateRounds } = await import("../../../harness/lock/virtual/simulate.ts");
const { resultOfRun } = await import("../../../harness/lock/judge-run.ts");
const { commandsPerJob, lockFigures } = await import("../../../harness/results/figures/lock.ts");
const { mergeRoundMetrics } = await import("../../../harness/results/add-figures.ts");
const { buildLockReport } = await import("../../../reports/documents/lock.ts");
const { loadWorkload } = await import("../../fixtures/workloads/load-workload.ts");
const { planOf } = await import("../checks/hand-written.ts");
const { meta } = await import("../result/meta.ts");
const { default: firstCome } = await import("../../fixtures/locks/known-answers/first-come.ts");
const { default: lastHolderWins } = await import("../../fixtures/locks/known-answers/last-holder-wins.ts");

const setNx = await loadWorkload<LockModule>("locks/set-nx#set-nx");
const job = await loadWorkload<Job>("jobs#email");

/**
 * Lets workers compete for locks for one second. Timers are exact, so each hold takes 5 ms and one key allows 200
 * grants.
 */
async function compete({ createLock }: LockModule, { workers = 4, keys = 1 } = {}) {
  const plan = planOf({
    workers,
    concurrency: 1,
    ttlMs: 15_000,
    load: { kind: "max", inFlight: 1, hotKeys: { count: keys, holdMs: 5, retryAfterMs: 10 } },
    roundMs: 1_000,
    arms: [{ name: "lock", role: "lock", lock: { name: "lock", path: "lock.ts", options: {} }, look: true }],
    rounds: [{ round: 1, order: [0], arrivals: [], faults: [] }],
    proxied: false,
    trace: false,
  });
  const createConsumer = () => Promise.reject(new Error("not used")) as never;
  const startProcess = () => ({ createLock, createConsumer, job });
  const armRounds = await simulateRounds({ plan, startProcess, areTimersExact: true });
  const result = resultOfRun({ plan, armRounds }, meta, { scenarios: [] });
  const arm = result.arms[0]!;
  return { result, arm, hotKeys: arm.hotKeys!, notes: buildLockReport(result).figureNotes!.join("\n") };
}

test("with four workers on one hot key, a FIFO lock is reported as fair, and each worker waits for the three others", async () => {
  const { result, arm, hotKeys, notes } = await compete(firstCome);
  expect(result.status).toBe("passed");
  expect(hotKeys.fairness).toBeGreaterThan(0.99);
  expect(hotKeys.retries).toBe(0);
  // A handover takes two packets of 30 to 100 µs each: the release, and the signal to the next holder.
  expect(hotKeys.handOver.p50Ms).toBeGreaterThan(0.06);
  expect(hotKeys.handOver.maxMs).toBeLessThan(0.21);
  expect(arm.grant!.p50Ms).toBeGreaterThan(15);
  expect(hotKeys.longestStarvationMs).toBeLessThan(17);
  expect(hotKeys.shareOfCeiling).toBeGreaterThan(5 / 5.21);
  expect(Math.abs(arm.cyclesPerSecond! - 200 * hotKeys.shareOfCeiling)).toBeLessThan(1.5);
  // Each job takes six commands: RPUSH, BLPOP, and a script that calls three commands.
  expect(commandsPerJob(arm)).toBeCloseTo(6, 1);
  expect(notes).not.toMatch(/unfair|retries|limit/);
});

test("a lock whose last holder always reacquires it is reported as unfair, although each successful acquire is immediate", async () => {
  const { arm, hotKeys, notes } = await compete(lastHolderWins);
  expect(hotKeys.fairness).toBe(0.25);
  expect(arm.grant!.p90Ms).toBeLessThan(1);
  expect(arm.grant!.maxMs).toBeGreaterThan(990);
  // A worker that gets no grant in three rounds has waited for all of them.
  expect(lockFigures.grant.read({ lock: mergeRoundMetrics([arm, arm, arm]) }).maxMs).toBeGreaterThan(2_990);
  expect(hotKeys.longestStarvationMs).toBeGreaterThan(999);
  expect(hotKeys.handOver.count).toBe(0);
  expect(notes).toContain(
    "lock was unfair: its fairness index is the same as if only 25% of the workers ever got the lock",
  );
});

test("the report mentions a round in which no worker acquired the lock", async () => {
  const { result, arm, notes } = await compete(lastHolderWins);
  expect(notes).not.toContain("no worker acquired and released the lock");
  const rounds = [...arm.rounds.slice(0, 1), { ...arm.rounds[0], cyclesPerSecond: 0 }];
  expect(buildLockReport({ ...result, arms: [{ ...arm, rounds }] }).figureNotes).toContain(
    "With lock, no worker acquired and released the lock in 1 of 2 rounds.",
  );
});

test("a non-blocking lock is retried at the reported interval, at one command per retry", async () => {
  const { result, arm, hotKeys, notes } = await compete(setNx);
  // Three workers are waiting at any time, and each retries about every 10.5 ms.
  expect(hotKeys.retries).toBeGreaterThan(250);
  expect(hotKeys.retries).toBeLessThan(310);
  const refusals = arm.acquire.count - arm.release!.count;
  expect(arm.redisUsage!.commands).toBe(4 * arm.release!.count + refusals);
  expect(notes).toContain("after a random 5.00 ms to 15.0 ms");
  expect(result.properties).toContainEqual(expect.objectContaining({ name: "mutual exclusion", state: "held" }));
});

test("with more keys than workers, the worker count bounds the throughput", async () => {
  const { arm, hotKeys } = await compete(setNx, { workers: 2, keys: 1_000 });
  expect(hotKeys.shareOfCeiling).toBeGreaterThan(0.9);
  expect(Math.abs(arm.cyclesPerSecond! - 400 * hotKeys.shareOfCeiling)).toBeLessThan(3);
});

test("the hot-key benchmark fails a lock that grants every acquire", async () => {
  const open: LockModule = {
    async createLock(context) {
      const lock = await setNx.createLock(context);
      return { ...lock, acquire: async () => ({ outcome: "granted", token: crypto.randomUUID() }) };
    },
  };
  const { result } = await compete(open, { workers: 2 });
  expect(result.status).toBe("failed");
  expect(result.properties).toContainEqual(expect.objectContaining({ name: "mutual exclusion", state: "violated" }));
});
