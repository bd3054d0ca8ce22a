import type { Scenario, ScenarioLock } from "../../harness/contracts/scenario.ts";
import { needsOwnAcquire } from "./needs.ts";
import { callsOf, eventsOf, faultDuringAcquire, faultHappened, faultWithinHold, holdWindowsOf } from "./reach.ts";
import { ACQUIRE, quick, steadyJobs } from "./timing.ts";

/** The scenarios that have this fault test more than clocks. So a lock whose clock cannot be moved runs them without it. */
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
    // The faults of the profile `article`. The worker stops while Redis answers, and for longer than the visibility timeout.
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
    // Not a whole number of seconds, so that a lock that rounds its TTL is found.
    ttlMs: 2_900,
    renewEveryMs: 40,
    visibilityMs: 500,
    claimIntervalMs: 50,
    // Refused jobs are dropped. On a slow machine they would fill the queue without end.
    onSkip: "drop",
    load: { perMinute: 5_400, keys: KEYS, time: { kind: "lognormal", p50Ms: 15, p99Ms: 80, maxMs: 150 } },
    faults: [
      "jitter(base=0.2ms, p99=5ms)",
      // Finds locks that compare times of two workers, or make fencing tokens of them.
      ...wrongClock(lock),
      "redis-pause(at=1s, for=700ms)",
      // At the end of the round, since a key whose release fails stays until its TTL ends.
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
    // Much longer than the wait for the next delivery: a lock that is not released but only expires is found.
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
