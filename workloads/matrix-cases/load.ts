import type { Scenario, ScenarioLock } from "../../harness/contracts/scenario.ts";
import { needsOwnAcquire } from "./needs.ts";
import { callsOf, eventsOf, faultDuringAcquire, faultHappened, faultWithinHold, holdWindowsOf } from "./reach.ts";
import { ACQUIRE, quick, steadyJobs } from "./timing.ts";

/**
 * The clock skew fault for a scenario. Locks in other languages, whose clocks cannot be shifted, run the scenario
 * without it.
 */
const wrongClock = ({ isBridged }: ScenarioLock): string[] =>
  isBridged ? [] : ["worker-clock(target=worker:3, offset=+60s)"];

export const article: Scenario = {
  name: "article",
  summary:
    "The default load and faults: 4 workers, 1,200 jobs a minute, jitter, a 2 s Redis pause, a paused worker and clock skew",
  correctLock: "Every job takes effect exactly once",
  plan: (lock) => ({
    workers: 4,
    concurrency: 16,
    ttlMs: 15_000,
    visibilityMs: 2_000,
    queueOn: "lock",
    load: { perMinute: 1_200, time: { kind: "lognormal", p50Ms: 650, p99Ms: 4_000, maxMs: 3_000 } },
    // The scenario's version of the default faults. The worker's pause follows Redis's, and outlasts the queue's
    // visibility timeout.
    faults: [
      "jitter(base=0.2ms, p99=1.5ms)",
      "redis-pause(at=600ms, for=2s)",
      "worker-stop(target=worker:1, at=3.2s, for=2.4s)",
      ...wrongClock(lock),
    ].join(", "),
    roundMs: 6_000,
  }),
  reach: [faultHappened("redis-pause"), faultWithinHold("worker-stop")],
  weight: 1.5,
};

const KEYS = 4;
const ENOUGH = 40;

export const contention: Scenario = {
  name: "contention",
  summary: `Four workers compete for ${KEYS} keys, under jitter, a Redis pause of 700 ms and error replies; one worker's clock is a minute ahead`,
  correctLock: "At most one worker holds a key at a time, and an error reply is not treated as a successful acquire",
  notApplicable: needsOwnAcquire,
  plan: (lock) => ({
    workers: 4,
    concurrency: 4,
    // The TTL is not a whole number of seconds, to detect a lock that rounds it.
    ttlMs: 2_900,
    renewEveryMs: 40,
    visibilityMs: 500,
    claimIntervalMs: 50,
    // Drop jobs that are refused the lock. On a slow machine, retrying them would make the queue grow without bound.
    onSkip: "drop",
    load: { perMinute: 5_400, keys: KEYS, time: { kind: "lognormal", p50Ms: 15, p99Ms: 80, maxMs: 150 } },
    faults: [
      "jitter(base=0.2ms, p99=5ms)",
      // Clock skew exposes locks that compare different workers' clocks, or derive fencing tokens from the time.
      ...wrongClock(lock),
      "redis-pause(at=1s, for=700ms)",
      // Inject errors late in the round, because a failed release blocks its key for a whole TTL.
      `error-reply(command='${ACQUIRE}', probability=0.3, error=TRYAGAIN, at=3.2s, for=600ms)`,
    ].join(", "),
    roundMs: 4_000,
  }),
  reach: [
    {
      name: `a lock passed from one holder to the next ${ENOUGH} times`,
      usualReason: "Check whether the lock keeps its key after a release, or waits long between retries.",
      reached(round) {
        const holds = holdWindowsOf(round);
        return holds.length - new Set(holds.map(({ key }) => key)).size >= ENOUGH;
      },
    },
    faultDuringAcquire("redis-pause"),
  ],
  weight: 1.6,
};

export const sameKey: Scenario = {
  name: "same-key",
  summary: "100 jobs with the same key reach 4 workers while the first of them runs for 2 s",
  correctLock: "Exactly one job runs, and 99 are refused",
  notApplicable: needsOwnAcquire,
  plan: () => ({
    workers: 4,
    concurrency: 5,
    ttlMs: 15_000,
    visibilityMs: 5_000,
    onSkip: "drop",
    load: { jobs: Array.from({ length: 100 }, () => ({ key: "k1", atMs: 0, forMs: 2_000 })) },
    faults: "",
    roundMs: 2_500,
  }),
  reach: [
    {
      name: "99 jobs requested the key while the first job held it",
      reached(round) {
        const [first] = holdWindowsOf(round);
        const asked = callsOf(round, "acquire").filter(({ execution }) => execution !== first?.execution);
        return first !== undefined && asked.length >= 99 && asked.every(({ startNs }) => startNs < first.endNs);
      },
    },
  ],
  weight: 1.5,
};

export const ownRedelivery: Scenario = {
  name: "own-redelivery",
  summary: "The queue redelivers a job to the worker that is still running it",
  correctLock: "The lock refuses the second delivery, even though it runs in the holder's process",
  notApplicable: needsOwnAcquire,
  plan: () => ({
    workers: 1,
    concurrency: 5,
    ttlMs: 5_000,
    visibilityMs: 400,
    claimIntervalMs: 50,
    load: { jobs: [1, 2, 3].map((number) => ({ key: `k${number}`, atMs: number * 50, forMs: 1_200 })) },
    faults: "",
    roundMs: 1_800,
  }),
  reach: [
    {
      name: "a worker requested the lock that its own running job held",
      reached(round) {
        const calls = callsOf(round, "acquire");
        return holdWindowsOf(round).some((hold) =>
          calls.some(
            (call) =>
              call.worker === hold.worker &&
              call.key === hold.key &&
              call.execution !== hold.execution &&
              call.startNs > hold.startNs &&
              call.startNs < hold.endNs,
          ),
        );
      },
    },
  ],
};

export const jobThrows: Scenario = {
  name: "job-throws",
  summary: "Each job throws an error at its first delivery, while it holds its lock with a TTL of 5 s",
  correctLock: "The lock is released immediately, and the job gets it when it is delivered again",
  plan: () => ({
    ...quick,
    workers: 2,
    concurrency: 2,
    // The TTL far exceeds the redelivery delay, to expose a lock that is left to expire instead of being released.
    ttlMs: 5_000,
    job: "fails-once",
    load: { jobs: steadyJobs({ everyMs: 200, untilMs: 1_500, forMs: 100 }) },
    faults: "",
    roundMs: 2_500,
  }),
  reach: [
    {
      name: "a job threw while it held its lock",
      reached(round) {
        const holds = holdWindowsOf(round);
        return eventsOf(round, "skip", "failed").some(({ execution, atNs }) =>
          holds.some((hold) => hold.execution === execution && hold.startNs <= atNs && atNs <= hold.endNs),
        );
      },
    },
  ],
  weight: 0.6,
};
