import type { Scenario } from "../../harness/contracts/scenario.ts";
import {
  delayedDelete,
  delayedFence,
  lateDeleteTrials,
  lateReplies,
  lateReplyOrphan,
  resetScenarios,
  scriptFlushScenarios,
} from "./commands.ts";
import { connectionTrials } from "./connections.ts";
import { interleavedTrials } from "./interleaved.ts";
import {
  blockedLoop,
  clientClockStep,
  overrunRelease,
  pauseAfterGrant,
  pauseBeforeCheck,
  shortLease,
  slowJob,
} from "./leases.ts";
import { article, contention, jobThrows, ownRedelivery, sameKey } from "./load.ts";
import { needsRedis } from "./needs.ts";
import { herd, holes, nodeAmnesia, nodeClockJump } from "./quorum.ts";
import { lostRenewalScenarios, releaseRacesRenewal, slowNetwork } from "./renewals.ts";
import { eviction, failoverLostWrite, flush, minorityPrimary, outage, redisStop } from "./servers.ts";
import { isSearched } from "./timing.ts";
import { bullmqScenarios, killBetween, killHolder, rollingDeploy } from "./workers.ts";

/** All lock scenarios, in the order in which the results table lists them. */
export const scenarioRegistry: readonly Scenario[] = [
  article,
  contention,
  shortLease,
  sameKey,
  pauseAfterGrant,
  pauseBeforeCheck,
  slowJob,
  jobThrows,
  overrunRelease,
  blockedLoop,
  slowNetwork,
  lateReplies,
  ...holes,
  nodeClockJump,
  nodeAmnesia,
  failoverLostWrite,
  minorityPrimary,
  ...lostRenewalScenarios,
  redisStop,
  outage,
  releaseRacesRenewal,
  lateReplyOrphan,
  delayedFence,
  ...scriptFlushScenarios,
  herd,
  clientClockStep,
  ...bullmqScenarios,
  eviction,
  flush,
  killHolder,
  killBetween,
  delayedDelete,
  ownRedelivery,
  ...resetScenarios,
  rollingDeploy,
];

const unlessSearched = (scenario: Scenario): Scenario => ({
  ...scenario,
  notApplicable: (lock) =>
    isSearched(lock)
      ? "the virtual-time search already covers this test"
      : (needsRedis(lock) ?? scenario.notApplicable?.(lock)),
});

/** The scenarios that `harness lock` runs as trials: separate tests of one failure situation each. */
export const trialScenarios: readonly Scenario[] = [
  ...[...connectionTrials, ...interleavedTrials].map(unlessSearched),
  contention,
  shortLease,
  jobThrows,
  slowNetwork,
  ...[killHolder, ...lateDeleteTrials].map(unlessSearched),
];

/** Every scenario that a trial in a stored plan can name. */
export const knownScenarios: readonly Scenario[] = [...scenarioRegistry, ...trialScenarios];
