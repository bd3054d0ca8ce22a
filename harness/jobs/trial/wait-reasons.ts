// A missing job fails a run only after every legitimate reason to wait for it is ruled out. This file lists those
// reasons. A reason never excuses a job: it only makes the trial wait longer, or in another way.

import type { HeldLock } from "../../service/record/activity.ts";
import { canGetNewJobs } from "./probe.ts";
import { hasPendingRequests } from "./progress.ts";
import type { RecoveryOptions } from "./recovery-options.ts";
import type { TrialTestbed } from "./trial-testbed.ts";

export interface WaitFacts {
  testbed: TrialTestbed;
  options: Pick<RecoveryOptions, "isTolerated" | "interruptsJob">;
  /** When the fault healed. */
  healedNs: number;
  /** What the first recovery check showed, once it has run. */
  firstCheck?: { works: boolean; areWorkersAlive: boolean };
}

const failsRun = ({ options }: WaitFacts): boolean => !options.isTolerated;
const hasNoDeadline = ({ testbed }: WaitFacts): boolean => testbed.plan.recoverWithinMs === undefined;
const canAdvanceClocks = (facts: WaitFacts): boolean => facts.testbed.timeControl !== undefined && failsRun(facts);
const wouldSeeDuplicate = ({ testbed: { plan } }: WaitFacts): boolean =>
  plan.effects !== undefined && plan.guarantee !== "at-least-once";

/** The ways in which a trial can wait, each with the conditions under which that is possible and worth the time. */
const WAITS = {
  /** The recovery deadline includes the program's own timeouts. */
  "for the program's timeouts": [failsRun],
  /** The recovery deadline includes the time that a sweeper needs to free a claimed row. */
  "for a sweeper": [hasNoDeadline],
  /** New jobs are tested first, and older ones are awaited later, by advancing the clocks. */
  "after testing new jobs": [canAdvanceClocks, hasNoDeadline],
  /** The original workers are not treated as stuck, although a job is still waiting. */
  "without replacing the workers": [canAdvanceClocks, hasNoDeadline],
  /** The deadline of restarted workers includes the program's own timeouts. */
  "for the old workers' locks": [failsRun],
  /** The clocks are advanced even if every job is done, to see whether one is done again. */
  "for a redelivery": [canAdvanceClocks, wouldSeeDuplicate],
} satisfies Record<string, readonly ((facts: WaitFacts) => boolean)[]>;

export type Wait = keyof typeof WAITS;

interface WaitReason {
  justifies: readonly Wait[];
  applies(facts: WaitFacts): boolean;
}

const WAIT_REASONS: Readonly<Record<string, WaitReason>> = {
  "the program has no locks that would show whether a job is claimed": {
    justifies: ["for the program's timeouts"],
    applies: ({ testbed }) => testbed.expected.locks === "none",
  },
  "a job's lock has not been renewed since the fault healed": {
    justifies: ["for the program's timeouts"],
    applies: ({ testbed, healedNs }) => listStaleLocks(testbed, healedNs).length > 0,
  },
  // In an ordered queue, such a row also blocks later jobs until its claim times out.
  "an interrupted job may have left its row claimed": {
    justifies: ["for a sweeper", "for a redelivery"],
    applies: ({ testbed, options }) => options.interruptsJob === true && testbed.expected.claimsRows === true,
  },
  "a job's lock is stale, and the queue does not show whether the job was acknowledged": {
    justifies: ["for a redelivery"],
    applies: ({ testbed, healedNs }) =>
      testbed.expected.queue !== "polled" && listStaleLocks(testbed, healedNs).length > 0,
  },
  // Waiting first for a job that a queue timeout holds back would inflate the measured recovery time.
  "new jobs can show the recovery, whatever becomes of older ones": {
    justifies: ["after testing new jobs"],
    applies: ({ testbed }) => !hasPendingRequests(testbed) && !testbed.expected.reusesNames && canGetNewJobs(testbed),
  },
  "every worker still takes jobs, so an older job may be waiting for a long timeout": {
    justifies: ["without replacing the workers"],
    applies: ({ firstCheck }) => firstCheck?.areWorkersAlive === true,
  },
  "the stuck workers left locks behind": {
    justifies: ["for the old workers' locks"],
    applies: ({ testbed, firstCheck }) =>
      firstCheck?.works === false && listStaleLocks(testbed, testbed.recorder.now()).length > 0,
  },
};

/** Whether the trial can wait in this way, and has a reason to. The answer may change as locks expire. */
export function shouldWait(wait: Wait, facts: WaitFacts): boolean {
  if (!WAITS[wait].every((isMet) => isMet(facts))) return false;
  return Object.values(WAIT_REASONS).some(({ justifies, applies }) => justifies.includes(wait) && applies(facts));
}

/** Lists the job locks that are still held, but have not been renewed since `sinceNs`. */
export function listStaleLocks(testbed: TrialTestbed, sinceNs: number): HeldLock[] {
  const belongsToLeader = (lock: HeldLock) => testbed.expected.locks === "leader" && testbed.isRunning(lock);
  return testbed.activity.heldLocks().filter((lock) => lock.renewedNs <= sinceNs && !belongsToLeader(lock));
}
