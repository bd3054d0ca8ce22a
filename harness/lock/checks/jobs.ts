import type { HistoryEvent, WitnessDetail } from "../../contracts/history.ts";
import { CALLED_TWICE } from "../../contracts/lock-adapter.ts";
import { maxBy } from "../../core/collections.ts";
import { formatCountWithNoun, formatNanoseconds } from "../../core/words.ts";
import { faultWindows } from "../../history/fault-windows.ts";
import type { JobExecution } from "../../history/round-index.ts";
import { adviseAlreadyDoneCheck } from "../plan/plain-handler.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  explainNoJobArrived,
  type LockPropertyChecker,
  provenCause,
  workerName,
} from "./checker.ts";
import { type DuplicateJob, findDuplicateJobs, redeliveryCause } from "./duplicates.ts";
import { type ExecutionEffect, effectsByJob } from "./effects.ts";
import { findHolderOverlaps } from "./exclusion.ts";
import { classifyJobOutcomes, lostUpdatesOf } from "./job-fates.ts";
import type { LockRound } from "./round.ts";

const AFTER_TWO_HOLDERS = ["exclusion", "fencing: token out of order", "fencing: token went backwards"];

export const jobsChecker: LockPropertyChecker = {
  property: "jobs",
  classes: {
    "duplicates: concurrent": {
      title: "The same job ran twice at the same time",
      why: "The queue delivered the job twice, and the lock did not keep the second worker out.",
      followsFrom: AFTER_TWO_HOLDERS,
      timed: true,
    },
    "duplicates: sequential": {
      title: "A job ran again after it had already completed",
      why: "The queue delivered the job twice. The second worker got the lock after the first, and did not notice that the work was done.",
      followsFrom: ["hygiene: unplanned exit"],
      timed: true,
    },
    "duplicates: inherent": {
      title: "A job was done again after a crash or a lost acknowledgement",
      why: "The work was done, but the queue got no acknowledgement, so it delivered the job again. No lock can prevent a redelivery.",
      fix: "Make the job idempotent, for example with an idempotency key.",
    },
    "hygiene: job called twice": {
      title: "The lock ran a successful job a second time",
      why: "One call of the lock called the job's function twice, although the job had not thrown.",
      fix: "Call the job only once.",
      despiteLostWrites: true,
    },
    "lost work: never executed": {
      title: "A job was never done",
      why: "The queue had accepted the job, but no worker completed it before the round ended.",
      followsFrom: [
        "liveness",
        "hang",
        "orphan lock",
        "hygiene: forgotten script",
        "renewal: given up",
        "renewal: ran out",
        "fencing",
      ],
      timed: true,
    },
    "lost work: acknowledged unexecuted": {
      title: "A job was acknowledged, but never done",
      why: "A worker acknowledged the job without having done its work. The queue does not redeliver an acknowledged job.",
      timed: true,
    },
    "lost work: lost update": {
      title: "A change was overwritten by a worker that had not seen it",
      why: "This is a lost update: the worker read the value before another job changed it, and then overwrote that change.",
      followsFrom: AFTER_TWO_HOLDERS,
      timed: true,
    },
  },
  claim: "lock: jobs",
  tested: ({ index, plan }) => (plan.load.kind === "max" ? "--rate max has none" : { jobs: effectsByJob(index).size }),
  whyNotTested: explainNoJobArrived,
  cases(round) {
    // A semaphore admits several holders, so it cannot prevent duplicates or lost updates.
    if (round.capabilities.holders > 1) return [...findRepeatedCalls(round), ...findLostJobs(round)];
    return [
      ...findDuplicateJobs(round.index).map((one) => duplicate(round, one)),
      ...findRepeatedCalls(round),
      ...findLostJobs(round),
      ...lostUpdates(round),
    ];
  },
  doubts: describeUnfinishedJobs,
};

/**
 * Finds the jobs that a lock such as `withLock` called twice. The second call has no side effect, so it is not among
 * the duplicates.
 */
function findRepeatedCalls(round: LockRound): Anomaly[] {
  return round.holds.flatMap(({ execution, acquire }): Anomaly[] => {
    const { invoke, end } = execution.releases[0] ?? {};
    if (end?.error !== CALLED_TWICE) return [];
    return [
      {
        tag: "hygiene: job called twice",
        atNs: end.atNs,
        executions: [execution],
        message: () => `The lock of ${workerName(execution)} called job ${execution.job} twice.`,
        notes: () => [
          [acquire.end, "the lock calls the job"],
          [invoke, "the job ends"],
          [end, "the lock returns, having called the job twice"],
        ],
      },
    ];
  });
}

/**
 * Returns why no lock could have kept two executions from running concurrently, or undefined if the lock is at fault.
 * If they never held the lock together, the first must have lost its lease or died.
 */
function limitOf(round: LockRound, pair: readonly (JobExecution | undefined)[]): Anomaly["limit"] {
  const overlap = findHolderOverlaps(round).find(({ holders }) =>
    pair.every((one) => holders.some(({ execution }) => execution === one)),
  );
  return overlap ? overlap.case.limit : "outlived lease";
}

function duplicate(round: LockRound, { class: kind, job, effects, pair }: DuplicateJob): Anomaly {
  const [first, second] = pair;
  const executions = pair.flatMap(({ steps }) => steps ?? []);
  const ack = first.steps?.acks.at(-1);
  const isReleasedFirst =
    (first.steps?.releases[0]?.invoke?.atNs ?? Number.POSITIVE_INFINITY) < (ack?.invoke?.atNs ?? 0);
  const diagnosis = () => {
    if (isReleasedFirst && !round.plan.usesDoneMarker)
      return provenCause(
        "The worker released the lock before it acknowledged the job.",
        adviseAlreadyDoneCheck(round.plan),
      );
    if (second.steps?.looks.length !== 0) return undefined;
    return provenCause(
      "After acquiring the lock, the second worker did not check whether the job had been finished or redelivered meanwhile.",
      "After acquiring the lock, ask the queue whether this worker still owns the job, or record finished jobs.",
    );
  };
  const how = {
    concurrent: "two executions ran concurrently",
    sequential: "the job ran again after it had already taken effect",
    inherent: "the job ran again after an injected crash or a failed acknowledgement",
  }[kind];
  return {
    tag: `duplicates: ${kind}`,
    atNs: second.endNs,
    executions,
    weight: effects.length,
    limit: kind === "inherent" ? "redelivery" : kind === "concurrent" ? limitOf(round, executions) : undefined,
    diagnosis: kind === "sequential" ? diagnosis : undefined,
    message: () => `Job ${job} was done ${effects.length} times: ${how}.`,
    notes: () => [
      ...notesOf(first, "first"),
      [
        kind === "inherent" ? redeliveryCause(round.index, first) : undefined,
        "from here on, the queue cannot know whether the job is done",
      ],
      [kind === "sequential" ? (ack?.end ?? ack?.invoke) : undefined, "its acknowledgement"],
      ...notesOf(second, "second"),
    ],
  };
}

const grantOf = (execution: JobExecution | undefined) =>
  execution?.acquires.find(({ end }) => end?.phase === "ok")?.end;

function notesOf({ steps, proof }: ExecutionEffect, which: string): AnnotatedEvent[] {
  const { invoke, end } = steps?.effects[0] ?? {};
  return [
    [grantOf(steps) ?? steps?.deliver, `the ${which} execution begins on ${steps && workerName(steps)}`],
    [invoke ?? end ?? proof, `the effect of the ${which} execution`],
    [steps?.effects.at(-1)?.end, `the ${which} execution completes its effect`],
  ];
}

/** Finds jobs that never took effect. This check also applies to the baseline without a lock. */
export function findLostJobs(round: LockRound): Anomaly[] {
  const { index, plan } = round;
  const { lost } = classifyJobOutcomes(round);
  if (lost.size === 0) return [];
  const durationsUs = new Map(
    plan.rounds.flatMap(({ arrivals }) => arrivals.map(({ job, durationUs }) => [job, durationUs] as const)),
  );
  const ended = index.milestones.get("drained") ?? index.milestones.get("gave-up");
  return [...lost].map((job) => {
    const steps = [...index.executions.values()].filter((execution) => execution.job === job);
    const last = steps.at(-1);
    const ack = steps.flatMap(({ acks }) => acks).find(({ end }) => end?.phase === "ok")?.end;
    const { invoke, end } = index.arrivals.get(job) ?? {};
    const deliveries = last
      ? `it was delivered ${formatCountWithNoun(steps.length, "time")}`
      : "it was never delivered";
    const threw = steps.flatMap(({ skips }) => skips).find(({ error, outcome }) => error && outcome === "failed");
    // A lock that does not renew is right to abort a job that is longer than the lease.
    const isTooLong =
      round.renewal !== "auto" &&
      (durationsUs.get(job) ?? 0) > round.ttlMs * 1_000 &&
      steps.some((one) => one.lost.length > 0);
    return {
      tag: `lost work: ${ack ? "acknowledged unexecuted" : "never executed"}`,
      atNs: ended?.atNs ?? 0,
      executions: steps,
      limit: isTooLong ? "outlived lease" : undefined,
      message: () =>
        ack
          ? `Job ${job} was acknowledged but never took effect.`
          : `Job ${job} was never executed: ${deliveries}${lastAnswer(steps)}.`,
      notes: () => [
        [invoke ?? end, `${job} goes into the queue`],
        [threw, "the job throws"],
        [last?.deliver, `its last delivery, to ${last && workerName(last)}`],
        [
          ack ?? last?.last,
          ack ? "the job is acknowledged, and will not be redelivered" : "the job's last recorded event",
        ],
        [ended, "the round ends before the job takes effect"],
      ],
    };
  });
}

/** Why the last delivery of a job had no effect, as the end of a sentence. */
function lastAnswer(steps: readonly JobExecution[]): string {
  const write = steps.flatMap(({ effects }) => effects).at(-1)?.end;
  if (write?.outcome === "fenced")
    return `, and its last write was refused, because its fencing token ${write.fencingToken} was too low`;
  const last = steps.flatMap(({ acquires }) => acquires.flatMap(({ end }) => end ?? [])).at(-1);
  if (last?.error !== undefined) return `, and its last acquire failed (${last.error})`;
  if (last?.outcome !== "refused") return "";
  // The key was free at this refusal. Otherwise the job would have been classified as waiting instead of lost.
  const reason = last.detail?.reason;
  return `, and the lock refused its last attempt although nobody held the key${reason === undefined ? "" : ` ("${reason}")`}`;
}

function lostUpdates(round: LockRound): Anomaly[] {
  const executionOf = ({ execution = "" }: HistoryEvent) => round.index.executions.get(execution);
  return lostUpdatesOf(round.index).map(({ lost, by }) => {
    const [writer, reader] = [executionOf(lost), executionOf(by)];
    const { document, readVersion, version }: WitnessDetail = by.detail ?? {};
    return {
      tag: "lost work: lost update",
      atNs: reader?.last.atNs ?? by.atNs,
      executions: [writer, reader].flatMap((one) => one ?? []),
      limit: limitOf(round, [writer, reader]),
      message: () =>
        `The write by ${lost.job} to ${document} was lost: ${by.job} had read version ${readVersion} and wrote version ${version} over it.`,
      notes: () => [
        [grantOf(reader), `the overwriting execution begins on ${reader ? workerName(reader) : "a worker"}`],
        [writer?.effects[0]?.invoke, "the write that is lost"],
        [reader?.effects[0]?.invoke, `the overwriting write, based on version ${readVersion}`],
        [lost, "the lost write is recorded"],
        [by, "the overwriting write is recorded"],
      ],
    };
  });
}

/** Describes unfinished jobs that a longer round might have completed. */
export function describeUnfinishedJobs(round: LockRound): string[] {
  const { index, plan } = round;
  const { queued, waiting } = classifyJobOutcomes(round);
  const some = (names: Iterable<string>, size: number) =>
    `${formatCountWithNoun(size, "job")} of ${index.armRound.arm}, such as ${[...names][0]},`;
  const doubts: string[] = [];
  if (queued.size > 0)
    doubts.push(
      `${some(queued, queued.size)} were still in the queue when the round ended: the workers could not keep up. In \`harness lock\`, use more workers (--workers), fewer jobs (--rate) or shorter ones (--job-time).`,
    );
  if (waiting.size === 0) return doubts;
  const [job, triedNs] = maxBy([...waiting], ([, atNs]) => -atNs);
  const silentNs = (index.milestones.get("gave-up")?.atNs ?? 0) - triedNs;
  const who = some([job], waiting.size);
  if (silentNs <= 2 * plan.visibilityMs * 1e6 + round.allowedWaitNs)
    return [
      ...doubts,
      `${who} were still waiting for locks held by other jobs when the round ended. In \`harness lock\`, use more keys (--keys), fewer jobs (--rate) or shorter ones (--job-time).`,
    ];
  const clocks = faultWindows(index).some(({ effects }) => effects.clock?.of === "worker");
  const why = clocks
    ? " The queue's redelivery delay may depend on the workers' clocks, which a fault had skewed."
    : "";
  return [
    ...doubts,
    `${who} were refused their locks, and the queue did not redeliver them in the last ${formatNanoseconds(silentNs)} of the round.${why}`,
  ];
}
