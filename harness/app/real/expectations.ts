import { type AppPlan, findTimetable } from "../../program/plan.ts";
import type { Profile } from "../infer/profile.ts";
import type { Expectations } from "../trial/testbed.ts";
import type { AppServers } from "./servers.ts";

/** With this many random keys, each of a cluster's three shards gets at least one with 99% probability. */
const KEYS_FOR_ALL_SHARDS = 14;
/** The limits for the second, larger probe, which tries to send a request over each pooled connection. */
const LARGE_PROBE_LIMITS = { requestsPerWorker: 10, sendMs: 2_000, workMs: 10_000 };

/** Derives a trial's timeouts and probe sizes from the baseline's profile. The baseline itself has no profile, and gets defaults. */
export function makeExpectations(plan: AppPlan, profile: Profile | undefined, servers: AppServers): Expectations {
  const { jobLocks = [], paceMs = 0, timeoutsMs = 0, regularWorkers = [], periodicLocks = [] } = profile ?? {};
  const heldLocks = jobLocks.some(({ isLeaderLock }) => isLeaderLock) ? "leader" : "of jobs";
  const ownQueue = profile?.pollCommands.size ? "polled" : "stored";
  // Row claims do not matter for cron jobs, because a missed tick is not redelivered.
  const claims = findTimetable(plan) ? undefined : profile?.claims;
  return {
    paceMs,
    startupMs: 0,
    timeoutsMs,

    probeJobs: profile
      ? chooseProbeSizes(plan, profile, servers.topology.cluster !== undefined)
      : { first: 0, confirming: 0 },
    locks: jobLocks.length > 0 ? heldLocks : "none",
    queue: servers.node.owned ? ownQueue : "hidden",
    claimsRows: claims !== undefined,
    regularWorkers,
    periodicLocks,
    reusesNames: profile?.reusesNames ?? false,
  };
}

/** Chooses the probes' sizes: the first must reach every worker and shard, and the second also every pooled connection. */
function chooseProbeSizes({ work, workers }: AppPlan, profile: Profile, isCluster: boolean): Expectations["probeJobs"] {
  const isSpread = isCluster && work.from === "requests";
  const jobsPerWorker = profile.jobMs > 1_000 ? 1 : 2;
  const first = workers * (isSpread ? KEYS_FOR_ALL_SHARDS : jobsPerWorker);
  const requestsPerWorker = Math.min(LARGE_PROBE_LIMITS.requestsPerWorker, LARGE_PROBE_LIMITS.workMs / profile.jobMs);
  const maxSent = work.from === "requests" ? (LARGE_PROBE_LIMITS.sendMs / 1000) * work.perSecond : 0;
  const wide = Math.floor(Math.min(requestsPerWorker * workers, maxSent));
  if (wide > first) return { first, confirming: wide };
  return { first, confirming: profile.regularWorkers.length > 0 ? first : 0 };
}
