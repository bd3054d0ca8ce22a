// @module-tag gate
// @module-tag own-process

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Job } from "../../../harness/contracts/job.ts";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import type { LockPlan } from "../../../harness/contracts/lock-plan.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";

// prepareThread replaces globals. This affects no other test file, because each file runs in its own process.
await prepareThread();
const { simulateRounds } = await import("../../../harness/lock/virtual/simulate.ts");
const { computeLockOrBaselineMetrics } = await import("../../../harness/lock/result/arm-figures.ts");
const { collectRoundMeasurements } = await import("../../../harness/lock/result/round-facts.ts");
const { commandsPerJob } = await import("../../../harness/results/figures/lock.ts");
const { hasGrowingBacklog } = await import("../../../harness/results/backlog.ts");
const { loadWorkload } = await import("../../fixtures/workloads/load-workload.ts");
const { planOf } = await import("../checks/hand-written.ts");

const setNx = await loadWorkload<LockModule>("locks/set-nx#set-nx");
const job = await loadWorkload<Job>("jobs#email");

const slowedBy =
  (delayMs: number, method = "acquire"): LockModule["createLock"] =>
  async (context) => {
    const lock = await setNx.createLock(context);
    const call = lock[method].bind(lock);
    lock[method] = async (...args) => {
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      return await call(...args);
    };
    return lock;
  };

/** Returns the metrics of a 4 s round in which 20 jobs arrive per second. Each worker runs one job at a time. */
async function measure({ workers = 1, jobMs = 100, lockMs = 0, sharedKey = "", slow = "acquire" }) {
  const arm = {
    name: "set-nx",
    role: "lock",
    lock: { name: "set-nx", path: "set-nx.ts", options: {} },
    look: true,
  } as const;
  const arrivals = Array.from({ length: 80 }, (_, index) => ({
    job: `j${index}`,
    key: sharedKey || `k${index}`,
    atUs: index * 50_000,
    durationUs: jobMs * 1_000,
  }));
  const plan: LockPlan = planOf({
    workers,
    concurrency: 1,
    visibilityMs: 2_000,
    queue: { name: "streams", path: "" },
    queueOn: "own",
    roundMs: 4_000,
    arms: [arm],
    rounds: [{ round: 1, order: [0], arrivals, faults: [] }],
    proxied: false,
    trace: false,
  });
  const createConsumer = () => Promise.reject(new Error("not used")) as never;
  const [round] = await simulateRounds({
    plan,
    startProcess: () => ({ createLock: slowedBy(lockMs, slow), createConsumer, job }),
  });
  return computeLockOrBaselineMetrics(arm, [collectRoundMeasurements(round!, plan)], plan);
}

const workers = fc.integer({ min: 1, max: 3 });
const jobMs = fc.integer({ min: 10, max: 200 });
const settings = { numRuns: 6, seed: 7 };

test("no metric of a simulated lock run exceeds what is physically possible", async () => {
  const loads = fc.record({ workers, jobMs, lockMs: fc.integer({ min: 0, max: 200 }) });
  const law = fc.asyncProperty(loads, async (load) => {
    const { throughputPerMin, response, grant } = await measure(load);
    expect(throughputPerMin).toBeLessThanOrEqual(Math.min(1_200, (load.workers * 60_000) / (load.jobMs + load.lockMs)));
    expect(response.p50Ms).toBeGreaterThanOrEqual(load.jobMs + load.lockMs);
    expect(grant?.p50Ms).toBeGreaterThanOrEqual(load.lockMs);
  });
  await fc.assert(law, settings);
});

test("a slower lock never gets metrics as good as a faster one's", async () => {
  const law = fc.asyncProperty(
    fc.record({ workers, jobMs }),
    fc.integer({ min: 20, max: 200 }),
    async (load, lockMs) => {
      const [fast, slow] = [await measure(load), await measure({ ...load, lockMs })];
      expect(slow.throughputPerMin).toBeLessThanOrEqual(fast.throughputPerMin);
      expect(slow.response.p50Ms).toBeGreaterThan(fast.response.p50Ms!);
      expect(slow.grant?.p50Ms).toBeGreaterThan(fast.grant!.p50Ms!);
    },
  );
  await fc.assert(law, settings);
});

test("an overloaded worker has a growing backlog, and runs near its capacity", async () => {
  const behind = await measure({ jobMs: 100 });
  expect(behind.throughputPerMin).toBeGreaterThan(550);
  expect(hasGrowingBacklog(behind)).toBe(true);
  expect(hasGrowingBacklog(await measure({ jobMs: 40 }))).toBe(false);
});

test("the time to acquire includes the wait after a refusal, unlike a single call's latency", async () => {
  const { acquire, grant } = await measure({ workers: 3, jobMs: 70, sharedKey: "k" });
  expect(acquire.maxMs).toBeLessThan(10);
  expect(grant?.maxMs).toBeGreaterThan(2_000);
});

test("the set-nx lock costs four Redis commands per job: SET, a script call, and the script's GET and DEL", async () => {
  expect(commandsPerJob(await measure({ jobMs: 10 }))).toBe(4);
});

test("a slow release shows in release latency, but not in job response time", async () => {
  const { release, response } = await measure({ jobMs: 10, lockMs: 20, slow: "release" });
  expect(release?.count).toBe(80);
  expect(release?.p50Ms).toBeGreaterThanOrEqual(20);
  expect(response.p50Ms).toBeLessThan(20);
});
