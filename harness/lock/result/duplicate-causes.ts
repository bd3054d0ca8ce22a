import type { LockPlan } from "../../contracts/lock-plan.ts";
import { faultAffectsWorker, faultWindows, overlapsInterval } from "../../history/fault-windows.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import { LONG_JOB_DUPLICATE_CAUSE, UNKNOWN_CAUSE } from "../../results/lock-schema.ts";
import { addCountsByName } from "../../statistics/sums.ts";
import { type DuplicateJob, findDuplicateJobs } from "../checks/duplicates.ts";

/**
 * Counts the jobs of a round that ran twice by why the queue delivered them again: a long job, the name of a fault, or
 * no known cause.
 */
export function countDuplicatesByCause(index: RoundIndex, plan: LockPlan): Record<string, number> {
  const arrivals = plan.rounds.find(({ round }) => round === index.armRound.round)?.arrivals ?? [];
  // A job that outlasts the visibility timeout is redelivered, except in BullMQ, whose worker keeps renewing its claim
  // on the job.
  const longestUs = plan.queue.name === "bullmq" ? Number.POSITIVE_INFINITY : plan.visibilityMs * 1e3;
  const longJobs = new Set(arrivals.filter(({ durationUs }) => durationUs > longestUs).map(({ job }) => job));
  const causes = findDuplicateJobs(index).map((duplicate) =>
    longJobs.has(duplicate.job)
      ? LONG_JOB_DUPLICATE_CAUSE
      : (findFault(duplicate, plan.visibilityMs * 1e6) ?? UNKNOWN_CAUSE),
  );
  return addCountsByName(causes.map((cause) => ({ [cause]: 1 })));
}

/** The name of the fault that kept the first execution from being acknowledged in time. */
function findFault({ index, effects }: DuplicateJob, visibilityNs: number): string | undefined {
  const [first, second] = effects
    .flatMap(({ steps }) => (steps?.deliver ? { ...steps, deliver: steps.deliver } : []))
    .sort((a, b) => (a.deliver.attempt ?? 0) - (b.deliver.attempt ?? 0));
  if (!first || !second) return undefined;
  const againNs = second.deliver.atNs;
  // A paused worker records a delivery only after it resumes. The queue sent it at least one visibility timeout before
  // the redelivery.
  const sinceNs = Math.min(first.deliver.atNs, againNs - visibilityNs);
  const faults = faultWindows(index).filter(
    (window) => faultAffectsWorker(window, first.worker) && overlapsInterval(window, sinceNs, againNs),
  );
  const hadSentAck = (first.acks[0]?.invoke?.atNs ?? Number.POSITIVE_INFINITY) < againNs;
  const cameEarly = againNs - first.deliver.atNs < visibilityNs;

  const ofWorker = hadSentAck ? undefined : faults.find(({ effects }) => effects.worker !== undefined);
  const ofRedis = faults.find(({ effects }) => effects.server !== undefined || effects.link !== undefined);
  // The visibility timeout uses Redis's clock, so a worker's clock cannot cause an early redelivery.
  const ofClock = cameEarly ? faults.find(({ effects }) => effects.clock?.of === "server") : undefined;
  return (ofWorker ?? ofRedis ?? ofClock)?.name;
}
