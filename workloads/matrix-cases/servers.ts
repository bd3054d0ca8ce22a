import { parseTargets } from "../../harness/contracts/fault.ts";
import type { ReachCondition, Scenario } from "../../harness/contracts/scenario.ts";
import { firstOf, needsOneServer, needsOwnAcquire, needsSentinel } from "./needs.ts";
import {
  declaredCapabilities,
  eventsOf,
  faultDuringAcquire,
  faultWithinHold,
  holdWindowsOf,
  lengthMs,
  othersAsked,
  othersAskedAfter,
  somebodyHeld,
  windowsOf,
} from "./reach.ts";
import { jobsOfOneKey, quick, steadyJobs, worker1First } from "./timing.ts";

const LAG_MS = 600;

/**
 * Requires that the lock contacted the new primary after a Sentinel failover, without which the scenario tests nothing.
 * Locks that do not use Redis always qualify. If the command trace does not show the key, a successful acquire is
 * enough.
 */
const promotedWasAsked: ReachCondition = {
  name: "a lock was requested from the primary that the sentinels promoted",
  reached(round) {
    if (declaredCapabilities(round).usesRedis === false) return true;
    const holds = holdWindowsOf(round);
    return eventsOf(round, "fault", "observed").some(({ atNs, detail }) => {
      const [promoted] = parseTargets(String(detail?.target)).nodes;
      const asked = eventsOf(round, "trace").some(
        (event) =>
          event.atNs > atNs &&
          event.key !== undefined &&
          event.detail?.kind === "command" &&
          event.detail.node === promoted &&
          event.detail.client !== "fault",
      );
      return asked || holds.some((hold) => hold.worker === CUT_OFF && hold.startNs > atNs);
    });
  },
};

/** The number of the worker that a partition cuts off from the old Redis primary. */
const CUT_OFF = 2;

export const failoverLostWrite: Scenario = {
  name: "failover-lost-write",
  summary: "The replication link is cut, the primary dies after a grant, and the replica is promoted without the key",
  correctLock: "Replication is asynchronous, so no single-primary lock is safe without fencing tokens",
  notApplicable: firstOf(needsOwnAcquire, needsOneServer),
  plan: () => ({
    ...quick,
    topology: "replicated",
    workers: 2,
    ttlMs: 6_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 700, forMs: 3_000 },
        { atMs: 800, forMs: 1_000 },
      ]),
    },
    faults: `redis-failover(at=500ms, lag=${LAG_MS}ms, for=3.3s)`,
    roundMs: 4_000,
  }),
  reach: [
    {
      name: "the primary died while a worker held a lock that had not been replicated",
      reached(round) {
        const holds = holdWindowsOf(round);
        return windowsOf(round, "redis-failover").some((cut) => {
          const deathNs = cut.startNs + LAG_MS * 1e6;
          return holds.some(({ askedNs, endNs }) => askedNs > cut.startNs && askedNs < deathNs && endNs > deathNs);
        });
      },
    },
    othersAsked,
  ],
};

export const minorityPrimary: Scenario = {
  name: "minority-primary",
  summary:
    "The primary and one client lose their connection to the sentinels, which promote a replica; the old primary still grants locks",
  correctLock: "Two primaries grant the same key, so no single-primary lock is safe without fencing tokens",
  notApplicable: firstOf(needsOwnAcquire, needsOneServer, needsSentinel),
  plan: () => ({
    ...quick,
    topology: "sentinel",
    workers: 2,
    ttlMs: 10_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 600, forMs: 4_500 },
        { atMs: 600, forMs: 4_500 },
      ]),
    },
    faults: [
      "partition(a=node:1, b=node:2+node:3+sentinel:1+sentinel:2+sentinel:3, at=300ms)",
      "refuse(target=client:2-node:1, at=300ms)",
    ].join(", "),
    roundMs: 6_000,
  }),
  reach: [
    {
      name: "the sentinels promoted another primary while a lock was held",
      reached(round) {
        const holds = holdWindowsOf(round);
        return eventsOf(round, "fault", "observed").some(({ atNs }) =>
          holds.some(({ startNs, endNs }) => startNs < atNs && atNs < endNs),
        );
      },
    },
    promotedWasAsked,
  ],
};

export const eviction: Scenario = {
  name: "eviction",
  summary: "The servers run out of memory and evict the key of a lock that is held (volatile-ttl)",
  correctLock:
    "The lock is lost, but a fencing token counter has no TTL and is not evicted, so late writes are refused",
  notApplicable: needsOwnAcquire,
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: 3_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 1_400 },
        { atMs: 0, forMs: 1_400 },
      ]),
    },
    faults: `${worker1First(1)}, redis-eviction(at=400ms, for=100ms)`,
    roundMs: 2_000,
  }),
  reach: [faultWithinHold("redis-eviction"), othersAskedAfter("redis-eviction")],
};

export const flush: Scenario = {
  name: "flush",
  summary: "All keys are deleted from the servers while a lock is held",
  correctLock: "No Redis lock survives a flush, which also deletes the fencing token counter",
  notApplicable: needsOwnAcquire,
  plan: () => ({
    ...quick,
    workers: 2,
    ttlMs: 3_000,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 1_200 },
        { atMs: 0, forMs: 1_200 },
      ]),
    },
    faults: `${worker1First(1)}, redis-flush(at=400ms)`,
    roundMs: 2_000,
  }),
  reach: [faultWithinHold("redis-flush"), othersAskedAfter("redis-flush")],
};

export const outage: Scenario = {
  name: "outage",
  summary: "Redis is down for 20 s and starts again without its keys",
  correctLock: "Nothing hangs, and jobs run again within a second after Redis is back",
  plan: () => ({
    workers: 2,
    concurrency: 16,
    ttlMs: 2_000,
    visibilityMs: 1_000,
    load: { jobs: steadyJobs({ everyMs: 900, untilMs: 22_000, forMs: 100 }) },
    faults: "redis-kill(at=1.5s, for=20s)",
    roundMs: 22_500,
  }),
  reach: [
    somebodyHeld,
    {
      name: "Redis was gone for 20 s",
      reached: (round) => windowsOf(round, "redis-kill").some((window) => lengthMs(window) > 19_500),
    },
  ],
  weight: 0.3,
};

export const redisStop: Scenario = {
  name: "redis-stop",
  summary: "Redis is stopped for 1.3 s, longer than the TTL of 1 s, with a command timeout of 100 ms",
  correctLock: "No two workers hold a key, nothing hangs, and every job is done after Redis resumes",
  plan: () => ({
    workers: 2,
    concurrency: 4,
    ttlMs: 1_000,
    visibilityMs: 500,
    commandTimeoutMs: 100,
    load: { jobs: steadyJobs({ everyMs: 100, untilMs: 2_500, forMs: 200 }) },
    faults: "redis-pause(at=600ms, for=1.3s)",
    roundMs: 3_000,
  }),
  reach: [somebodyHeld, faultDuringAcquire("redis-pause")],
};
