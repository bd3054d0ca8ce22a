import type { Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { LockUsageAdvice } from "../../results/lock-schema.ts";
import { adviseTtlMs, formatAdvisedTtl, TTL_MARGIN } from "../../results/ttl.ts";
import { mean, quantile, sorted } from "../../statistics/quantiles.ts";
import { countTestableMetrics, medianOf, roundsForComparison } from "../../statistics/significance.ts";
import { sum } from "../../statistics/sums.ts";
import { adviseAlreadyDoneCheck } from "../plan/plain-handler.ts";
import type { RoundMeasurements } from "./round-facts.ts";

/** Advice that follows from the measured times and the findings, each with its reason. */
export function buildLockAdvice(
  facts: readonly RoundMeasurements[],
  findings: readonly Finding[],
  plan: LockPlan,
): LockUsageAdvice {
  const controls = new Set(plan.arms.filter(({ role }) => role === "control").map(({ name }) => name));
  const ofLocks = facts.filter(({ arm }) => !controls.has(arm));
  const measured = ofLocks.some(({ holdsMs }) => holdsMs.length > 0) ? ofLocks : facts;
  const jobTimesMs = measured.flatMap(({ holdsMs }) => holdsMs);
  const leases = measured.flatMap(({ leases }) => leases ?? []);
  const unrenewedMs = leases.length === 0 ? undefined : Math.max(...leases.map((one) => one.longestUnrenewedMs));
  const worth = worthOf(measured, jobTimesMs);
  const inLocks = findings.filter(({ arm }) => !controls.has(arm));
  const notes = [
    ...ttlNotes(unrenewedMs, plan),
    ...expiredHoldNotes(inLocks),
    ...assumptionNotes(inLocks),
    ...sequentialNotes(inLocks, plan),
    ...droppedNotes(ofLocks),
    ...worthNotes(worth),
  ];
  return {
    jobTimeP999Ms: quantile(sorted(jobTimesMs), 0.999),
    suggestedTtlMs: unrenewedMs === undefined ? null : adviseTtlMs(unrenewedMs),
    lockWorthIt: worth,
    notes,
    roundsForComparison: roundsNeeded(facts),
  };
}

type Note = LockUsageAdvice["notes"][number];

/**
 * Estimates whether jobs overlap often enough to need a lock. It reads only one lock's rounds, because all locks get
 * the same jobs. Keys differ between rounds, so the busiest key of any round counts.
 */
function worthOf(facts: readonly RoundMeasurements[], jobTimesMs: readonly number[]): LockUsageAdvice["lockWorthIt"] {
  const ofOneArm = facts.filter(({ arm }) => arm === facts[0]?.arm);
  const overMs = sum(ofOneArm, ({ loadNs }) => loadNs) / 1e6;
  const total = estimateNeedForLock({
    jobTimesMs,
    jobsPerKey: ofOneArm.flatMap(({ jobsPerKey }) => jobsPerKey),
    overMs,
  });
  const perKey = ofOneArm.map(
    ({ jobsPerKey, loadNs }) => estimateNeedForLock({ jobTimesMs, jobsPerKey, overMs: loadNs / 1e6 }).productPerKey,
  );
  const known = perKey.filter((product) => product !== null);
  return { ...total, productPerKey: known.length > 0 ? Math.max(...known) : null };
}

/** Advises a longer TTL if this run's TTL leaves too little room. */
function ttlNotes(unrenewedMs: number | undefined, { ttlMs, job }: LockPlan): Note[] {
  if (unrenewedMs === undefined || ttlMs >= adviseTtlMs(unrenewedMs)) return [];
  const relation = ttlMs < unrenewedMs ? "below" : `less than ${TTL_MARGIN} times`;
  const kind = job.time.kind === "recorded" ? "recorded" : "synthetic";
  return [
    {
      topic: "ttl",
      text:
        `The ${kind} jobs held the lock for up to ${formatMilliseconds(unrenewedMs)} without a renewal, including pauses. This run's TTL of ${formatMilliseconds(ttlMs)} is ${relation} that duration. ` +
        `For such jobs, use a TTL of ${formatAdvisedTtl(adviseTtlMs(unrenewedMs))} or more, or renew the lock while the job runs.`,
    },
  ];
}

function expiredHoldNotes(findings: readonly Finding[]): Note[] {
  return findings
    .filter(({ check, class: kind }) => check === "exclusion" && kind === "expired hold")
    .map(({ arm, count }) => ({
      topic: "renewal",
      text:
        `In ${arm}, ${count === 1 ? "a worker" : `${count} times a worker`} kept working after its lease had ended, while another worker held the key. ` +
        "Renew the lock while the job runs, after each third of the TTL, and stop the job when the lock is lost. " +
        "Or use fencing tokens, so that the protected resource rejects late writes. If the whole process pauses, only fencing helps.",
    }));
}

function assumptionNotes(findings: readonly Finding[]): Note[] {
  return findings
    .filter(({ check, class: kind }) => check === "exclusion" && kind === "broken assumption")
    .map(({ arm, message }) => ({
      topic: "fencing",
      text:
        `In ${arm}, a fault broke an assumption that the lock depends on (${message}) Neither a longer TTL nor renewal prevents this. ` +
        "Make the protected resource check fencing tokens, and keep the token counter where such a fault cannot delete it.",
    }));
}

function sequentialNotes(findings: readonly Finding[], plan: LockPlan): Note[] {
  return findings
    .filter(({ check, class: kind }) => check === "duplicates" && kind === "sequential")
    .map(({ arm, count }) => ({ topic: "ack", text: sequentialReason(arm, count, plan) }));
}

function sequentialReason(arm: string, count: number, plan: LockPlan): string {
  const seen = `In ${arm}, ${count === 1 ? "a job" : `${count} jobs`} ran again after the first execution had ended.`;
  if (plan.usesDoneMarker) return `${seen} Its "done" marker was missing. Store the marker with the job's effect.`;
  if (plan.ack === "after")
    return `${seen} The worker releases the lock before it acknowledges the job. In between, another worker can get the lock and do the job again. ${adviseAlreadyDoneCheck(plan)}`;
  const rechecks = plan.arms.find(({ name }) => name === arm)?.look ?? false;
  return rechecks
    ? `${seen} The lease had ended before the worker acknowledged the job. Use a longer TTL, or renew the lock.`
    : `${seen} Another worker had the same job and waited for the lock. After acquiring the lock, check that the job has not been redelivered, or store which jobs are done.`;
}

/**
 * Jobs that workers dropped because the key was held. The queue does not deliver them again, even if the holder fails.
 */
function droppedNotes(ofLocks: readonly RoundMeasurements[]): Note[] {
  const dropped = sum(ofLocks, ({ jobs }) => jobs.dropped);
  if (dropped === 0) return [];
  return [
    {
      topic: "skip",
      text:
        `${dropped === 1 ? "A job was" : `${dropped} jobs were`} acknowledged without being done, because the key was held (--on-skip drop). ` +
        "Dropping is safe if the lock's holder does the same work. If the holder does different work or can crash, let the queue redeliver such jobs (--on-skip leave).",
    },
  ];
}

function worthNotes({ product, worthIt, threshold, meanJobMs }: LockUsageAdvice["lockWorthIt"]): Note[] {
  if (worthIt !== false || product === null || meanJobMs === null) return [];
  return [
    {
      topic: "lock-worth-it",
      text:
        `Jobs rarely overlap: the critical section (${meanJobMs.toFixed(1)} ms) times the job rate gives ${product.toPrecision(2)} concurrent jobs on average, which is below ${threshold}. ` +
        "So different jobs need no lock. But if your queue can deliver one job twice, you still need a lock, or a job that is idempotent.",
    },
  ];
}

function roundsNeeded(facts: readonly RoundMeasurements[]): number {
  const arms = [...new Set(facts.map(({ arm }) => arm))].map((arm) => {
    const rounds = facts.filter((each) => each.arm === arm);
    return {
      acquiresPerRound: medianOf(rounds.map(({ acquires }) => acquires.length)),
      responsesPerRound: medianOf(rounds.map(({ responsesNs }) => responsesNs.size)),
    };
  });
  return roundsForComparison(countTestableMetrics(arms));
}

/** If critical-section seconds times jobs per second is below this, two jobs hardly ever run concurrently. */
const WORTH_IT_THRESHOLD = 0.01;
/** The advice that a lock is unnecessary applies only to critical sections shorter than this. */
const SHORT_JOB_MS = 100;

/**
 * Whether different jobs need a lock. The mean time in the critical code, multiplied by the jobs per second, is about
 * the chance that another job runs at the same time. It is computed for all jobs, and for the busiest key. It does not
 * count jobs that the queue delivers twice.
 */
export function estimateNeedForLock({
  jobTimesMs,
  jobsPerKey,
  overMs,
}: {
  jobTimesMs: readonly number[];
  /** How many jobs each key had in the time `overMs`. */
  jobsPerKey: Iterable<number>;
  overMs: number;
}): LockUsageAdvice["lockWorthIt"] {
  const meanJobMs = mean(jobTimesMs);
  let jobs = 0;
  let busiest = 0;
  for (const count of jobsPerKey) {
    jobs += count;
    busiest = Math.max(busiest, count);
  }
  const unknown = { product: null, productPerKey: null, threshold: WORTH_IT_THRESHOLD, meanJobMs, worthIt: null };
  if (meanJobMs === null || jobs === 0 || overMs <= 0) return unknown;
  const product = (meanJobMs / 1000) * (jobs / (overMs / 1000));
  const productPerKey = (meanJobMs / 1000) * ((busiest - 1) / (overMs / 1000));
  const worthIt = !(meanJobMs < SHORT_JOB_MS && product < WORTH_IT_THRESHOLD);
  return { product, productPerKey, threshold: WORTH_IT_THRESHOLD, meanJobMs, worthIt };
}
