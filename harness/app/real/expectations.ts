import { type AppPlan, findTimetable } from "../../program/plan.ts";
import type { Profile } from "../infer/profile.ts";
import type { Expectations } from "../trial/testbed.ts";
import type { AppServers } from "./servers.ts";

/** With this many keys, all three shards get one with 99% probability. */
const KEYS_FOR_ALL_SHARDS = 14;
/** The confirming probe sends one request per pooled connection, within these time limits. */
const WIDE_PROBE = { requestsPerWorker: 10, sendMs: 2_000, workMs: 10_000 };

/** What a trial may expect of the program. Without a profile, in the baseline, nothing is known yet. */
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
      ? sizeProbes(plan, profile, servers.topology.cluster !== undefined)
      : { first: 0, confirming: 0 },
    locks: jobLocks.length > 0 ? heldLocks : "none",
    queue: servers.node.owned ? ownQueue : "hidden",
    claimsRows: claims !== undefined,
    regularWorkers,
    periodicLocks,
    reusesNames: profile?.reusesNames ?? false,
  };
}

/** The first probe reaches every worker and every shard. The one that confirms it also reaches every connection of a worker. */
function sizeProbes({ work, workers }: AppPlan, profile: Profile, isCluster: boolean): Expectations["probeJobs"] {
  const isSpread = isCluster && work.from === "requests";
  const jobsPerWorker = profile.jobMs > 1_000 ? 1 : 2;
  const first = workers * (isSpread ? KEYS_FOR_ALL_SHARDS : jobsPerWorker);
  const requestsPerWorker = Math.min(WIDE_PROBE.requestsPerWorker, WIDE_PROBE.workMs / profile.jobMs);
  const maxSent = work.from === "requests" ? (WIDE_PROBE.sendMs / 1000) * work.perSecond : 0;
  const wide = Math.floor(Math.min(requestsPerWorker * workers, maxSent));
  if (wide > first) return { first, confirming: wide };
  return { first, confirming: profile.regularWorkers.length > 0 ? first : 0 };
}
