import { type AppPlan, findTimetable } from "../../service/plan.ts";
import type { Profile } from "../infer/profile.ts";
import type { ExpectedBehavior } from "../trial/trial-testbed.ts";
import type { AppServers } from "./servers.ts";

/** With this many random keys, each of a cluster's three shards gets at least one with 99% probability. */
const KEY_COUNT_TO_REACH_ALL_SHARDS = 14;
/**
 * Limits on the burst of requests that confirms recovery after a fault. The burst tries to use every pooled connection,
 * in case one is dead.
 */
const RECOVERY_BURST_LIMITS = { requestsPerWorker: 10, sendMs: 2_000, workMs: 10_000 };

/**
 * Derives timeouts and the size of recovery checks from the measurements of the fault-free run. That run itself gets
 * defaults.
 */
export function makeExpectations(plan: AppPlan, profile: Profile | undefined, servers: AppServers): ExpectedBehavior {
  const { jobLocks = [], paceMs = 0, timeoutsMs = 0, regularWorkers = [], periodicLocks = [] } = profile ?? {};
  const heldLocks = jobLocks.some(({ isLeaderLock }) => isLeaderLock) ? "leader" : "of jobs";
  const ownQueue = profile?.pollCommands.size ? "polled" : "stored";
  // Ignore table rows that a cron job claims. A missed cron run is not redelivered, so there is no claim timeout to
  // wait for.
  const claims = findTimetable(plan) ? undefined : profile?.claims;
  return {
    paceMs,
    startupMs: 0,
    timeoutsMs,

    probeJobs: profile
      ? chooseRecoveryCheckJobCounts(plan, profile, servers.topology.cluster !== undefined)
      : { first: 0, confirming: 0 },
    locks: jobLocks.length > 0 ? heldLocks : "none",
    queue: servers.node.owned ? ownQueue : "hidden",
    claimsRows: claims !== undefined,
    regularWorkers,
    periodicLocks,
    reusesNames: profile?.reusesNames ?? false,
  };
}

/**
 * Chooses how many jobs check recovery after a fault: a first batch to reach every worker and shard, and a second to
 * reach every pooled connection.
 */
function chooseRecoveryCheckJobCounts(
  { work, workers }: AppPlan,
  profile: Profile,
  isCluster: boolean,
): ExpectedBehavior["probeJobs"] {
  const isSpread = isCluster && work.from === "requests";
  const jobsPerWorker = profile.jobMs > 1_000 ? 1 : 2;
  const first = workers * (isSpread ? KEY_COUNT_TO_REACH_ALL_SHARDS : jobsPerWorker);
  const requestsPerWorker = Math.min(
    RECOVERY_BURST_LIMITS.requestsPerWorker,
    RECOVERY_BURST_LIMITS.workMs / profile.jobMs,
  );
  const maxSent = work.from === "requests" ? (RECOVERY_BURST_LIMITS.sendMs / 1000) * work.perSecond : 0;
  const wide = Math.floor(Math.min(requestsPerWorker * workers, maxSent));
  if (wide > first) return { first, confirming: wide };
  return { first, confirming: profile.regularWorkers.length > 0 ? first : 0 };
}
