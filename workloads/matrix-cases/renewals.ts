import type { Scenario } from "../../harness/contracts/scenario.ts";
import { firstOf, needsOwnAcquire, needsRedis, needsRenewal, needsSomeRenewal } from "./needs.ts";
import { eventsOf, lengthMs, othersAskedAfterTtl, withinHold } from "./reach.ts";
import { jobsOfOneKey, quick, RENEW, worker1First } from "./timing.ts";

const TTL_MS = 600;

function lostRenewals(name: string, summary: string, faultName: string, fault: string): Scenario {
  return {
    name,
    summary,
    correctLock: "The holder still has its lock when it writes, or learns in time that the lock is lost",
    notApplicable: firstOf(needsOwnAcquire, needsRedis, needsRenewal),
    plan: () => ({
      ...quick,
      workers: 2,
      ttlMs: TTL_MS,
      load: {
        jobs: jobsOfOneKey([
          { atMs: 0, forMs: 2_000 },
          { atMs: 0, forMs: 2_000 },
        ]),
      },
      faults: `${worker1First(1)}, ${fault}`,
      roundMs: 3_000,
    }),
    reach: [
      {
        name: "renewals were disrupted for longer than twice the TTL",
        reached: (round) => withinHold(round, faultName).some(({ window }) => lengthMs(window) > 2 * TTL_MS),
      },
      {
        name: "the fault hit a renewal",
        usualReason: "It hits 30% of the renewals at random, so try another --seed.",
        // Requires that the fault hit a command while the lock was held. A history that does not record `hits` is
        // accepted.
        reached: (round) =>
          withinHold(round, faultName).some(
            ({ window: { hits }, hold }) => hits?.some(({ atNs }) => atNs < hold.endNs) ?? true,
          ),
      },
      othersAskedAfterTtl,
    ],
  };
}

const held = "on=grant, after=20ms, for=1.9s, target=client:1";

export const lostRenewalScenarios: readonly Scenario[] = [
  lostRenewals(
    "lost-renewals",
    "30% of lock renewals get an error reply",
    "error-reply",
    `error-reply(command='${RENEW}', probability=0.3, error=TRYAGAIN, ${held})`,
  ),
  lostRenewals(
    "lost-renewals-reset",
    "In 30% of lock renewals, the connection breaks before the reply",
    "reset-after-apply",
    `reset-after-apply(command='${RENEW}', probability=0.3, ${held})`,
  ),
];

export const slowNetwork: Scenario = {
  name: "slow-network",
  summary: "A job takes 4.5 s with a lock TTL of 1.9 s, while every command and every reply takes 30 ms",
  correctLock: "The lock is renewed in time, and the next worker gets it after the release",
  notApplicable: firstOf(needsOwnAcquire, needsRedis, needsSomeRenewal),
  plan: () => ({
    ...quick,
    workers: 2,
    renewEveryMs: 600,
    // The TTL is not a whole number of seconds, to detect a lock that rounds it.
    ttlMs: 1_900,
    load: {
      jobs: jobsOfOneKey([
        { atMs: 0, forMs: 4_500 },
        { atMs: 200, forMs: 100 },
      ]),
    },
    faults: "latency(base=30ms, direction=both, for=5s)",
    roundMs: 5_500,
  }),
  reach: [othersAskedAfterTtl],
};

/**
 * The number of acquire and release cycles, and how many run concurrently. Five-node locks get fewer, because they send
 * five times as many commands.
 */
const onOneServer = { cycles: 2_000, inFlight: 100 };
const onSeveral = { cycles: 600, inFlight: 25 };
/** The scenario counts as tested only if at least this fraction of the planned cycles reached their release. */
const RELEASED_SHARE = 0.9;

export const releaseRacesRenewal: Scenario = {
  name: "release-races-renewal",
  summary:
    "2,000 locks (600 for a five-node lock) are released at random moments between two renewals, under jitter, so that a release and a renewal can be sent at the same time",
  correctLock: "Every release works, no lock is renewed after its release, and no error goes unhandled",
  notApplicable: firstOf(needsOwnAcquire, needsRenewal),
  plan: ({ capabilities }) => ({
    workers: 2,
    ttlMs: 1_000,
    visibilityMs: 1_000,
    // Hold each lock for up to one TTL, within which every library renews at least once.
    load: { ...(capabilities.nodes > 1 ? onSeveral : onOneServer), holdMs: 1_000 },
    faults: "jitter(base=0.2ms, p99=20ms)",
    roundMs: 7_000,
  }),
  reach: [
    {
      name: "at least 90% of the locks were acquired and released",
      reached(round, { load, workers }) {
        const planned = load.kind === "max" ? (load.cycles ?? 0) * workers : 0;
        const released = eventsOf(round, "release").filter(({ phase }) => phase === "invoke").length;
        return planned > 0 && released >= RELEASED_SHARE * planned;
      },
    },
  ],
  weight: 2,
};
