// @module-tag gate

import { expect, test } from "vitest";
import { computeVerdict } from "../../harness/jobs/judge/judge.ts";
import { measureRecovery } from "../../harness/jobs/judge/recovery.ts";
import { readJobs } from "../../harness/jobs/record/ledger.ts";
import { readRecovery } from "../../harness/jobs/record/read-record.ts";
import { playTrial } from "../../harness/jobs/trial/trial.ts";
import { Activity } from "../../harness/service/record/activity.ts";
import { listMarks } from "../../harness/service/record/events.ts";
import { Recorder } from "../../harness/service/record/recorder.ts";
import { plan as basePlan } from "../fixtures/results/app-result.ts";

const NEVER = Number.POSITIVE_INFINITY;
const JOB_MS = 10;

/**
 * Runs a trial on a fake clock, with two workers that take jobs from one queue. Two jobs are added along with the
 * fault. `harm` applies the fault's lasting damage by setting one of these on the simulated world:
 * - `awayMs`: how long each worker is unavailable
 * - `dueMs` of a queued job: how long the job is delayed
 * - `isDataStuck`: no worker can take a job
 * - `quits`: the worker that stops after one more job
 * - `refusesEvery`: every nth job is rejected
 */
async function play(harm, { plan: stated = {}, expected = {}, canRetire = false, time = undefined } = {}) {
  const plan = { ...basePlan, workers: 2, work: { from: "bullmq", jobs: 2 }, ...stated };
  const world = { awayMs: [0, 0], queue: [], isDataStuck: false, nowMs: 1 };
  const now = () => world.nowMs * 1e6;
  const activity = new Activity(now, new Set());
  const recorder = new Recorder({ plan, round: 2, activity, now });
  let lastJob = 0;
  function step() {
    world.nowMs += JOB_MS;
    world.awayMs = world.awayMs.map((ms) => ms - JOB_MS);
    for (const job of world.queue) job.dueMs -= JOB_MS;
    for (const worker of [1, 2].filter((one) => world.awayMs[one - 1] <= 0)) {
      activity.noteReady(worker);
      const index = world.isDataStuck ? -1 : world.queue.findIndex(({ dueMs }) => dueMs <= 0);
      const job = world.queue[index];
      if (job) recorder.noteEffect({ identity: job.name, text: "" }, worker);
      if (job && world.quits === worker) world.awayMs[worker - 1] = NEVER;
      if (job?.againAfterMs) job.dueMs = job.againAfterMs;
      else if (job) world.queue.splice(index, 1);
    }
  }
  const testbed = {
    plan,
    recorder,
    activity,
    expected: {
      paceMs: JOB_MS,
      startupMs: 0,
      timeoutsMs: 0,
      probeJobs: { first: 2, confirming: 2 },
      locks: "none",
      queue: "polled",
      regularWorkers: [1, 2],
      periodicLocks: [],
      reusesNames: false,
      ...expected,
    },
    clock: {
      nowMs: () => world.nowMs,
      pollAfterMs: () => 100,
      stalledMs: () => 0,
      slowdown: () => 1,
      async sleep(ms) {
        for (let passedMs = 0; passedMs < ms; passedMs += JOB_MS) step();
      },
    },
    load: {
      async add(jobs) {
        for (let added = 0; added < jobs; added++) {
          const name = String(++lastJob);
          recorder.noteOffer(name);
          const isAccepted = lastJob % world.refusesEvery !== 0 && !(world.lockedMs > 0);
          recorder.noteOfferEnd(name, isAccepted);
          if (isAccepted) world.queue.push({ name, dueMs: 0 });
        }
      },
      pending: () => 0,
      canAdd: () => true,
      isClient: () => false,
    },
    stored: {
      open: async () => new Map(world.queue.length > 0 ? [["queue", world.queue.length]] : []),
      keptUntilLater: async () => (world.queue.some(({ dueMs }) => dueMs > 0) ? ["queue"] : []),
      async letAnHourPass() {
        for (const job of world.queue) job.dueMs -= 3_600_000;
      },
    },
    ledger: () => readJobs(plan, recorder.events, { trial: 1 }).units,
    catchUp: async () => {},
    isRunning: () => true,
    async restartWorkers(meanwhile) {
      await meanwhile?.();
      Object.assign(world, { awayMs: [0, 0], quits: undefined, refusesEvery: undefined });
    },
    retireWorkers: canRetire && (async (workers) => workers.map((worker) => (world.awayMs[worker - 1] = NEVER))),
    show() {},
    timeControl: time && {
      findObstacle: () => time.obstacle,
      advance(ms) {
        for (const job of world.queue) job.dueMs -= ms;
        world.lockedMs -= ms;
      },
      listTtlsMs: async () => [],
      listStoredPlaces: async () => [],
    },
  };
  let startNs: number | undefined;
  await playTrial(testbed, {
    async inject() {
      step();
      startNs = now();
      await testbed.load.add(2);
      harm(world);
    },
  });
  const healing = readRecovery(plan, recorder.events);
  const common = { isComplete: true, stalls: [] };
  const { harms, properties } = computeVerdict({
    guarantee: "exactly-once",
    hasOwnBound: plan.recoverWithinMs !== undefined,
    ledger: testbed.ledger(),
    trials: [
      { ...common, id: 0, round: 1, fault: null },
      { ...common, id: 1, round: 2, fault: "refuse", startNs, healing },
    ],
    incidentProperties: [],
    incidents: [],
  });
  return {
    harms: harms.map(({ kind, excuse }) => (excuse ? `${kind} (${excuse})` : kind)),
    states: properties.map(({ state }) => state),
    attempts: healing.attempts.map(({ after }) => after),
    recoveryMs: measureRecovery(healing, testbed.ledger()),
    standstillMs: listMarks(recorder.events, "attempt")[0].detail.standstillMs,
  };
}

const away =
  (...awayMs: number[]) =>
  (world) =>
    Object.assign(world, { awayMs });
const due = (dueMs: number) => (world) => Object.assign(world.queue[0], { dueMs });

test("workers that resume within the recovery time limit after a fault pass, and their recovery time is measured", async () => {
  const { harms, attempts, recoveryMs } = await play(away(29_000, 29_000));
  expect({ harms, attempts }).toEqual({ harms: [], attempts: ["healing"] });
  expect(Math.round(recoveryMs / 100)).toBe(290);
});

test("--recover-within is enforced to a fraction of a second", async () => {
  const plan = { recoverWithinMs: 5_000 };
  expect((await play(away(4_800, 4_800), { plan })).harms).toEqual([]);
  expect((await play(away(5_500, 5_500), { plan })).harms).toEqual(["slow"]);
});

test("if work does not resume after a fault, starting new workers shows whether the processes or the stored data are stuck", async () => {
  expect(await play(away(NEVER, NEVER))).toMatchObject({
    harms: ["stuck process"],
    attempts: ["healing", "new workers"],
  });
  expect((await play((world) => (world.isDataStuck = true))).harms).toEqual(["stuck data", "lost"]);
});

test("a worker that stays stuck after a fault is detected even if another worker does all the jobs", async () => {
  expect((await play(away(0, NEVER))).harms).toEqual(["stuck process"]);
});

test("a worker that does one more job after a fault and then stops working is reported as stuck", async () => {
  expect((await play((world) => (world.quits = 2))).harms).toEqual(["stuck process"]);
});

test("a dead connection in a pool is detected by submitting 20 new jobs after the fault, but not by submitting 2", async () => {
  const playWith = (confirming: number) =>
    play((world) => (world.refusesEvery = 10), { expected: { probeJobs: { first: 2, confirming } } });
  expect((await playWith(2)).harms).toEqual([]);
  expect((await playWith(20)).harms).toEqual(["stuck process"]);
});

test("if Holdfast cannot see workers poll their queue, an idle worker counts as recovered from a fault only if it handles new jobs on its own", async () => {
  const blind = { expected: { regularWorkers: [] }, canRetire: true };
  expect((await play(away(0, NEVER), blind)).harms).toEqual(["stuck process"]);
  expect((await play(away(0, 10_000), blind)).harms).toEqual([]);
});

test("a job that vanishes from the queue during a fault is reported as lost, without a recovery failure", async () => {
  expect(await play((world) => world.queue.pop())).toMatchObject({ harms: ["lost"], attempts: ["healing"] });
});

test("a job that waits for the program's own timeouts after a fault is not a recovery failure", async () => {
  const waited = await play(due(80_000), { expected: { timeoutsMs: 60_000 } });
  expect(waited).toMatchObject({ harms: [], attempts: ["healing"] });
  expect(Math.round(waited.standstillMs / 1_000)).toBe(80);
});

test("the recovery check allows a late redelivery up to the queue timeout that a simulation assumes, unless --recover-within is set", async () => {
  const expected = { unseen: { leaseMs: 0, timeoutMs: 300_000 } };
  const late = (world) => world.queue.map((job) => (job.dueMs = 200_000));
  expect((await play(late, { expected })).harms).toEqual([]);
  expect((await play(late, { expected, plan: { recoverWithinMs: 10_000 } })).harms).toEqual(["stuck data"]);
});

test("a job that is redelivered within an hour of a fault is attributed to a long timeout, and a later one is reported as lost", async () => {
  expect(await play(due(1_800_000))).toMatchObject({
    harms: ["stuck data (long timeout)"],
    attempts: ["healing", "new workers", "an hour"],
  });
  expect((await play(due(7_200_000))).harms).toEqual(["stuck data", "lost"]);
});

test("a job that repeats forever after a fault is reported as a duplicate, and the fault test still ends", async () => {
  expect((await play((world) => (world.queue[0].againAfterMs = 10_000))).harms).toEqual(["twice"]);
});

test.each([40_000, 600_000, 21_600_000])(
  "a job that returns only %i ms after a fault is found by advancing the clocks and blamed on a long timeout, without counting the skipped time",
  async (dueMs) => {
    const { harms, recoveryMs } = await play(due(dueMs), { time: {} });
    expect(harms).toEqual(["stuck data (long timeout)"]);
    expect(recoveryMs).toBeLessThan(1_000);
  },
);

test("moving clocks forward after a fault hides neither a job that is never redelivered nor stuck workers", async () => {
  expect((await play(due(NEVER), { time: {} })).harms).toEqual(["stuck data", "lost"]);
  expect((await play(away(NEVER, NEVER), { time: {} })).harms).toEqual(["stuck process"]);
});

test("if clocks cannot be moved forward, a job that is still stored counts as lost only if --recover-within is set", async () => {
  const time = { obstacle: "it is Go" };
  expect((await play(due(NEVER), { time })).states).toEqual(["not tested", "not tested"]);
  expect((await play(due(NEVER), { time, plan: { recoverWithinMs: 5_000 } })).harms).toContain("lost");
  expect((await play((world) => world.queue.pop(), { time })).harms).toEqual(["lost"]);
});

test("workers that are stuck after a fault are still reported as stuck if advancing their clocks restarts them, even if job ids are reused", async () => {
  expect((await play(away(NEVER, NEVER), { time: {}, expected: { reusesNames: true } })).harms).toEqual([
    "stuck process",
  ]);
});

test("if a lock left behind by a fault blocks new jobs, Holdfast advances the clocks and reports a long timeout, even though no job is missing", async () => {
  expect((await play((world) => (world.lockedMs = 600_000), { time: {} })).harms).toEqual([
    "stuck data (long timeout)",
  ]);
});
