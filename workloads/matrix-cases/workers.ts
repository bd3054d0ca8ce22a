import type { Scenario } from "../../harness/contracts/scenario.ts";
import { firstOf, needsOwnAcquire, needsQueue, needsRedis, needsSomeRenewal } from "./needs.ts";
import { callsOf, faultWithinHold, holdWindowsOf, windowsOf } from "./reach.ts";
import { ACQUIRE, firstHolderOfTwo, jobsOfOneKey, quick, steadyJobs, worker1First } from "./timing.ts";

export const killHolder: Scenario = {
  name: "kill-holder",
  summary:
    "A worker is killed while it holds a lock: right after the grant, or after a renewal if the lock has renewals",
  correctLock: "The next worker gets the lock when the TTL expires, and every job is done",
  notApplicable: needsOwnAcquire,
  plan(lock) {
    if (needsSomeRenewal(lock) !== undefined) {
      const faults = "worker-kill(on=grant, target=worker:1)";
      return firstHolderOfTwo(lock, { ttlMs: 1_000, forMs: 300, roundMs: 2_000, faults });
    }
    // Kill the holder after it has renewed, because a faulty renewal may remove the TTL. The job is shorter than the
    // lease, in case the lock does not renew.
    const faults = "worker-kill(on=grant, after=1.1s, target=worker:1)";
    return { ...firstHolderOfTwo(lock, { ttlMs: 2_000, forMs: 1_500, roundMs: 3_000, faults }), renewEveryMs: 500 };
  },
  reach: [faultWithinHold("worker-kill")],
};

export const killBetween: Scenario = {
  name: "kill-between",
  summary: "A worker is killed after Redis has executed the first command of its acquire, and before the reply",
  correctLock: "The key expires, and every job is done",
  notApplicable: firstOf(needsOwnAcquire, needsRedis),
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: 800,
    load: {
      jobs: [
        // A warm-up job loads the lock's Lua scripts. Otherwise the targeted command would fail with NOSCRIPT instead
        // of taking the key.
        { key: "k0", atMs: 0, forMs: 10 },
        ...jobsOfOneKey([
          { atMs: 500, forMs: 100 },
          { atMs: 500, forMs: 100 },
        ]),
      ],
    },
    faults: [
      worker1First(1, "600ms", "300ms"),
      `pause-between(command='${ACQUIRE}', target=client:1, at=300ms, for=700ms)`,
      "worker-kill(target=worker:1, at=800ms)",
    ].join(", "),
    roundMs: 1_800,
  }),
  reach: [
    {
      name: "a worker was killed while it waited for the reply to an acquire that had set the key",
      reached(round) {
        const calls = callsOf(round, "acquire").filter(({ worker, outcome }) => worker === 1 && outcome === undefined);
        const others = holdWindowsOf(round).filter(({ worker, key }) => worker !== 1 && key.endsWith("k1"));
        return windowsOf(round, "worker-kill").some((kill) =>
          calls.some(({ startNs }) => startNs < kill.startNs && !others.some((hold) => hold.startNs < kill.startNs)),
        );
      },
    },
  ],
};

export const rollingDeploy: Scenario = {
  name: "rolling-deploy",
  summary: "Each worker in turn gets SIGTERM in the middle of its jobs, and has 3 s to finish",
  correctLock:
    "Running jobs finish and release their locks, other workers take over, and every job takes effect exactly once",
  plan: () => ({
    workers: 3,
    concurrency: 2,
    ttlMs: 2_000,
    visibilityMs: 1_500,
    load: { jobs: steadyJobs({ everyMs: 100, untilMs: 3_200, forMs: 400 }) },
    faults: [1, 2, 3]
      .map((worker) => `worker-terminate(target=worker:${worker}, at=${worker * 900 - 100}ms, grace=3s)`)
      .join(", "),
    roundMs: 3_600,
  }),
  reach: [
    faultWithinHold("worker-terminate"),
    { name: "three workers were replaced", reached: (round) => windowsOf(round, "worker-terminate").length === 3 },
  ],
  weight: 1.5,
};

function bullmq(name: string, summary: string, faultName: string, fault: string): Scenario {
  return {
    name,
    summary,
    correctLock: "Every job takes effect exactly once, and never after its lock was lost",
    notApplicable: needsQueue("bullmq"),
    plan: () => ({
      workers: 2,
      concurrency: 4,
      ttlMs: 1_000,
      visibilityMs: 1_000,
      queue: { name: "bullmq", options: { lockDurationMs: 1_000, stalledIntervalMs: 500 } },
      queueOn: "lock",
      load: { jobs: steadyJobs({ everyMs: 150, untilMs: 3_000, forMs: 600 }) },
      faults: fault,
      roundMs: 5_000,
    }),
    reach: [faultWithinHold(faultName)],
  };
}

export const bullmqScenarios: readonly Scenario[] = [
  bullmq(
    "bullmq-stall",
    "A worker is paused for 3 s in the middle of a job of 600 ms, with a lock TTL of 1 s",
    "worker-stop",
    "worker-stop(on=grant, nth=3, target=worker:1, for=3s)",
  ),
  bullmq(
    "bullmq-blocked",
    "A worker's event loop is blocked for 2.5 s in the middle of a job of 600 ms, with a lock TTL of 1 s",
    "worker-block",
    "worker-block(on=grant, nth=3, target=worker:1, for=2.5s)",
  ),
];
