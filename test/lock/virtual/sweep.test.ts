// @module-tag own-process

import { expect, test } from "vitest";
import type { Job } from "../../../harness/contracts/job.ts";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import type { PlannedSweep } from "../../../harness/lock/sweep/steps.ts";
import type { LockResult } from "../../../harness/results/lock-schema.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";

await prepareThread();
const { simulateRounds } = await import("../../../harness/lock/virtual/simulate.ts");
const { assembleLockResult } = await import("../../../harness/lock/judge-run.ts");
const { nextCapacityCheck, nextSweepStep, shortestRoundMs } = await import("../../../harness/lock/sweep/steps.ts");
const { assembleSweep } = await import("../../../harness/results/assemble-sweep.ts");
const { compareResults } = await import("../../../reports/compare/compare.ts");
const { buildReportDocument } = await import("../../../reports/documents/registry.ts");
const { lockRunHeadline } = await import("../../../reports/summary/lock.ts");
const { loadWorkload } = await import("../../fixtures/workloads/load-workload.ts");
const { planOf } = await import("../checks/hand-written.ts");
const { meta } = await import("../result/meta.ts");

const none = await loadWorkload<LockModule>("locks/controls#none");
const job = await loadWorkload<Job>("jobs#email");

/** A sweep with two workers of four slots each, and jobs of 1 ms. */
const planned: PlannedSweep = {
  of: "rate",
  values: undefined,
  roundMs: 200,
  minJobsPerRound: 0,
  first: { value: 50, arms: ["slow"], roundMs: shortestRoundMs(50, { roundMs: 200, minJobsPerRound: 0 }) },
  planOf({ value, roundMs }) {
    const arrivals = Array.from({ length: Math.floor((value * roundMs) / 1_000) }, (_, index) => ({
      job: `j${index}`,
      key: `k${index}`,
      atUs: Math.floor((index * 1e6) / value),
      durationUs: 1_000,
    }));
    return planOf({
      workers: 2,
      concurrency: 4,
      queue: { name: "streams", path: "" },
      queueOn: "own",
      roundMs,
      arms: [{ name: "slow", role: "lock", lock: { name: "slow", path: "slow.ts", options: {} }, look: true }],
      rounds: [1, 2].map((round) => ({ round, order: [0], arrivals, faults: [] })),
      proxied: false,
      trace: false,
    });
  },
};

async function sweepLockThatTakes(ms: number): Promise<LockResult> {
  const createLock: LockModule["createLock"] = async (context) => {
    const lock = await none.createLock(context);
    const wait = () => new Promise((resolve) => setTimeout(resolve, ms));
    return { ...lock, acquire: (...args) => wait().then(() => lock.acquire(...args)) };
  };
  const startProcess = () => ({
    createLock,
    createConsumer: () => Promise.reject(new Error("not used")) as never,
    job,
  });
  let sweep = assembleSweep("rate", []);
  let result: LockResult | undefined;
  for (let step = nextSweepStep(planned, []); step; step = nextSweepStep(planned, sweep.points)) {
    const plan = planned.planOf(step);
    result = assembleLockResult({ plan, armRounds: await simulateRounds({ plan, startProcess }) }, {}, meta);
    sweep = assembleSweep("rate", [...sweep.points, { ...result.arms[0]!, value: step.value, roundMs: step.roundMs }]);
  }
  return { ...result!, status: "passed", simulated: true, sweep };
}

const [slow, slower] = [await sweepLockThatTakes(100), await sweepLockThatTakes(200)];

test.each([
  [100, slow],
  [200, slower],
])(
  "a rate sweep of a lock that takes %i ms finds a sustainable rate within 10%% of the theoretical one",
  (ms, { sweep }) => {
    const computed = (8 * 1_000) / (ms + 1);
    const { heldPerSecond, failedPerSecond } = sweep!.knees![0]!;
    expect(Math.abs(heldPerSecond! / computed - 1)).toBeLessThan(0.1);
    expect(failedPerSecond! / heldPerSecond!).toBeLessThanOrEqual(1.1);
  },
);

test("a rate sweep's report gives the highest sustained rate, and the lock as the bottleneck", () => {
  const held = `${slower.sweep!.knees![0]!.heldPerSecond}/s`;
  expect(lockRunHeadline(slower)).toBe(`Highest sustained rate: ${held} with slow.`);
  expect(buildReportDocument(slower).figures!.rows).toEqual([["slow", held, expect.any(String), "lock"]]);
});

test("the lock is not named as the bottleneck if the machine is busy, or the baseline saturates at the same rate", () => {
  const { points } = slower.sweep!;
  const notesOf = (changed: typeof points) =>
    buildReportDocument({ ...slower, sweep: assembleSweep("rate", changed) }).figureNotes!.join("\n");
  const machine = (busyShare: number) => ({ busyShare, workerBusyShare: 0.3, workerCpuMs: 1 });
  expect(notesOf(points.map((point) => ({ ...point, machine: machine(0.95) })))).toContain(
    "the machine was the bottleneck: its processors were 95% busy",
  );
  expect(notesOf(points.map((point) => ({ ...point, machine: machine(0.85) })))).not.toContain("was the bottleneck");
  const busy = assembleSweep(
    "rate",
    points.map((point) => ({ ...point, machine: machine(0.95) })),
  );
  expect(lockRunHeadline({ ...slower, sweep: busy })).toContain("with the machine at its limit");
  const baseline = points.map((point) => ({ ...point, name: "none", role: "control" as const }));
  expect(notesOf([...points, ...baseline])).toContain(
    "the harness was the bottleneck: without a lock, the backlog grew at",
  );
});

test("comparing two sweeps fails on a lower sustained rate, and passes on an equal one", () => {
  const compare = (base: LockResult, head: LockResult) =>
    compareResults(base, head, { paired: false }, { ...meta, labels: { base: "a", head: "b" } });
  const { status, metrics } = compare(slow, slower);
  expect(status).toBe("failed");
  expect(metrics.find(({ metric }) => metric === "knee")).toMatchObject({ verdict: "regressed" });
  expect(compare(slow, slow)).toMatchObject({ status: "passed", verdict: "unchanged" });
});

test("the highest sustained rate gets one longer round, and the next lower rate gets one if that fails", () => {
  const point = (value, more = {}) => ({ name: "a", role: "lock", value, roundMs: 1_500, rounds: [1, 2], ...more });
  const check = (...points) => nextCapacityCheck(planned, points, "real");
  const overloaded = { confirmedMs: 10_000, backlog: { grewBy: 400, arrived: 500 } };
  expect(check(point(50), point(100))).toMatchObject({ value: 100, roundMs: 10_000 });
  expect(check(point(50), point(100, overloaded))).toMatchObject({ value: 50 });
  expect(check(point(50), point(100, { confirmedMs: 10_000 }))).toBeUndefined();
});
