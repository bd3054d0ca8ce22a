import type { Premise, Scenario, ScenarioJob } from "../../harness/contracts/scenario.ts";
import { firstOf, needsNoRenewal, needsOwnAcquire, needsRedis, needsRenewal, needsTtl } from "./needs.ts";
import {
  callsOf,
  faultWithinHold,
  holdWindowsOf,
  lateReleaseHadRival,
  othersAskedAfter,
  othersAskedAfterTtl,
  othersAskedTooLate,
  outlivedTtl,
  overlap,
  windowsOf,
} from "./reach.ts";
import { ACQUIRE, firstHolderOfTwo, jobsOfOneKey, quick, takeoverWaitMs, worker1First } from "./timing.ts";

/**
 * Martin Kleppmann's example from "How to do distributed locking": a worker is paused between acquiring a lock and
 * writing.
 */
export const pauseAfterGrant: Scenario = {
  name: "pause-after-grant",
  summary: "A worker gets a lock with a TTL of 1 s, is paused 50 ms later for 1.6 s, and then writes",
  correctLock:
    "The late write is refused because of its old fencing token; no lock is safe from such a pause without fencing tokens",
  notApplicable: needsOwnAcquire,
  plan: (lock) =>
    firstHolderOfTwo(lock, {
      ttlMs: 1_000,
      forMs: 300,
      roundMs: 3_000,
      faults: "worker-stop(on=grant, after=50ms, target=worker:1, for=1.6s)",
    }),
  reach: [faultWithinHold("worker-stop"), othersAskedTooLate],
};

/**
 * From antirez's reply to Kleppmann's Redlock critique: a pause that occurs before the lock checks the elapsed time
 * must make the acquire fail.
 */
export const pauseBeforeCheck: Scenario = {
  name: "pause-before-check",
  summary: "The replies to an acquire are delayed, and its worker is paused, until the TTL has expired",
  correctLock: "The acquire notices that its TTL has expired and fails, or the late write is refused",
  notApplicable: firstOf(needsOwnAcquire, needsRedis),
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: 1_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 400, forMs: 900 },
        { atMs: 400, forMs: 900 },
      ]),
    },
    faults: [
      worker1First(1, "900ms"),
      "partition(direction=replies, target=client:1, at=200ms, for=1.9s)",
      "worker-stop(target=worker:1, at=900ms, for=1.3s)",
    ].join(", "),
    roundMs: 3_000,
  }),
  reach: [
    {
      name: "worker 1 was paused while it waited for an acquire's reply, until the TTL had expired",
      reached(round, { ttlMs }) {
        const calls = callsOf(round, "acquire").filter(({ worker }) => worker === 1);
        return windowsOf(round, "worker-stop").some((stop) =>
          calls.some(
            (call) => overlap(call, stop) && call.startNs < stop.startNs && stop.endNs - call.startNs > ttlMs * 1e6,
          ),
        );
      },
    },
  ],
};

/** A job outlasts its TTL, like 31 s of work under a 30 s lock, but on a shorter scale. */
export const slowJob: Scenario = {
  name: "slow-job",
  summary: "A job takes 1.5 s with a lock TTL of 1 s, while another worker waits for the key",
  correctLock: "The lock is renewed, or the late write is rejected because of its old fencing token",
  notApplicable: needsOwnAcquire,
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: 1_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 1_500 },
        { atMs: 80, forMs: 100 },
      ]),
    },
    faults: "",
    roundMs: 2_500,
  }),
  reach: [
    {
      name: "a job of 1.5 s started",
      reached: ({ events }) => events.some(({ op, phase, job }) => op === "acquire" && phase === "ok" && job === "j1"),
    },
    othersAskedAfterTtl,
  ],
};

/** Tests the owner check: a release after the TTL has expired must not delete the next holder's lock. */
export const overrunRelease: Scenario = {
  name: "overrun-release",
  summary:
    "A job outlives its TTL of 1 s and releases its lock while a second job holds the key and a third asks for it; short jobs follow",
  correctLock:
    "The late release does not delete the second job's lock, the third is refused, and the short jobs get the lock",
  notApplicable: firstOf(needsOwnAcquire, needsNoRenewal, needsTtl),
  plan: () => ({
    workers: 3,
    ttlMs: 1_000,
    visibilityMs: 5_000,
    onSkip: "drop",
    job: "webhook",
    load: {
      jobs: [
        { key: "k1", atMs: 0, forMs: 1_500 },
        { key: "k1", atMs: 1_150, forMs: 900 },
        { key: "k1", atMs: 1_750, forMs: 100 },
        // Send enough short jobs that one reaches the first job's worker. They test that this worker can acquire the
        // lock again after releasing an expired one.
        ...Array.from({ length: 8 }, (_, index) => ({ key: "k1", atMs: 2_150 + index * 70, forMs: 10 })),
      ],
    },
    faults: "",
    roundMs: 2_800,
  }),
  reach: [
    outlivedTtl,
    {
      name: "a late release was called while the next worker held the key",
      reached(round, { ttlMs }) {
        const holds = holdWindowsOf(round);
        return callsOf(round, "release").some((release) => {
          const own = holds.find(({ execution }) => execution === release.execution);
          const late = own !== undefined && release.startNs > own.askedNs + ttlMs * 1e6;
          return (
            late && holds.some((next) => next !== own && next.startNs < release.startNs && release.startNs < next.endNs)
          );
        });
      },
    },
  ],
  premises: [
    { check: "exclusion", class: "expired hold", why: "the first holder outlives its TTL on purpose" },
    { check: "late effects", class: "after the promise", why: "the first holder outlives its TTL on purpose" },
  ],
};

export const blockedLoop: Scenario = {
  name: "blocked-loop",
  summary: "The holder's event loop is blocked for 2.5 x TTL, so it cannot renew its lock",
  correctLock: "The holder learns that its lock is lost before it writes, or the late write is refused",
  notApplicable: firstOf(needsOwnAcquire, needsRenewal),
  plan: (lock) =>
    firstHolderOfTwo(lock, {
      ttlMs: 1_000,
      forMs: 2_000,
      roundMs: 4_000,
      faults: "worker-block(on=grant, target=worker:1, for=2.5s)",
    }),
  reach: [faultWithinHold("worker-block"), othersAskedAfter("worker-block")],
  premises: [
    {
      check: "exclusion",
      class: "broken promise",
      why: "a blocked worker cannot notice the lost lock until its event loop runs again",
    },
    {
      check: "exclusion",
      class: "expired hold",
      why: "a blocked worker cannot notice the lost lock until its event loop runs again",
    },
  ],
};

const SHORT_LEASE_KEYS = 4;

/**
 * The jobs of the scenario `short-lease`. Four jobs start concurrently, one on each worker and key. Two more jobs
 * request each key after its lease has expired. They are long, so that one of them still holds the key when the paused
 * worker resumes.
 */
const shortLeaseJobs: readonly ScenarioJob[] = Array.from(
  { length: SHORT_LEASE_KEYS },
  (_, index) => `k${index + 1}`,
).flatMap((key, index) => [
  { key, atMs: 100, forMs: 300 },
  { key, atMs: 1_050 + index * 20, forMs: 800 },
  { key, atMs: 1_200 + index * 20, forMs: 800 },
]);

const whyLateHolder = "a worker outlives its lease on purpose, and no lock can prevent that";
const lateHolderPremises: readonly Premise[] = [
  { check: "exclusion", class: "expired hold", why: whyLateHolder },
  { check: "late effects", class: "after the promise", why: whyLateHolder },
  { check: "late effects", class: "after a long stop", why: whyLateHolder },
  { check: "duplicates", class: "concurrent", why: whyLateHolder },
  { check: "duplicates", class: "sequential", why: whyLateHolder },
  // Lost updates are expected even with fencing, which rejects a late writer only after the next holder has written.
  { check: "lost work", class: "lost update", why: whyLateHolder },
];

export const shortLease: Scenario = {
  name: "short-lease",
  summary:
    "With a TTL of 1 s, one worker is paused until another has taken over its lock, one is killed while it acquires, and one is killed while it holds a lock. Later jobs request the same locks",
  correctLock: "A worker whose lock has expired does not delete the next holder's key, and a dead holder's key expires",
  notApplicable: firstOf(needsOwnAcquire, needsTtl),
  plan: (lock) => ({
    ...quick,
    workers: 4,
    ttlMs: 1_000,
    // Renew every 400 ms, so that the 300 ms jobs normally end before a renewal. Only the paused worker then renews,
    // when it resumes, and it must not extend the next holder's lock.
    renewEveryMs: 400,
    load: { jobs: shortLeaseJobs },
    faults: [
      // Targets a non-atomic release (GET, then DEL): the DEL arrives after the lease has expired.
      "delay-request(command='DEL|UNLINK', delay=900ms, target=client:1)",
      "worker-stop(on=grant, after=50ms, for=2s, target=worker:2)",
      // Targets a non-atomic acquire (SETNX, then EXPIRE): the EXPIRE fails or is never sent, and then the holder dies.
      // Only the first one fails, because a lock that sends it in a MULTI would otherwise never be granted.
      "error-reply(command='PEXPIRE|EXPIRE', error=TRYAGAIN, nth=1, target=client:3)",
      "worker-kill(on=grant, after=50ms, target=worker:3)",
      `pause-between(command='${ACQUIRE}', target=client:4, for=600ms)`,
      "worker-kill(at=500ms, target=worker:4)",
    ].join(", "),
    takeoverWaitsMs: { "worker-stop": takeoverWaitMs(lock) },
    roundMs: 3_500,
  }),
  reach: [faultWithinHold("worker-stop"), { ...lateReleaseHadRival, isCoveredBySearch: true }],
  premises: lateHolderPremises,
  weight: 1.3,
};

export const clientClockStep: Scenario = {
  name: "client-clock-step",
  summary: "The holder's wall clock jumps back by 5 s, and a waiting worker's clock jumps forward by 60 s",
  correctLock: "Nobody else gets the lock: its lease is measured by the server, or by a monotonic clock",
  notApplicable: needsOwnAcquire,
  plan: (lock) =>
    firstHolderOfTwo(lock, {
      ttlMs: 3_000,
      forMs: 1_500,
      roundMs: 2_500,
      faults: [
        "worker-clock(step=-5s, on=grant, target=worker:1, after=200ms, for=1.5s)",
        "worker-clock(step=+60s, target=worker:2, at=700ms, for=1.5s)",
      ].join(", "),
    }),
  reach: [faultWithinHold("worker-clock"), othersAskedAfter("worker-clock")],
};
