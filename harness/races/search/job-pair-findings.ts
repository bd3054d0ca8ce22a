// Explains why two different jobs, or a job and its producer, ended differently from their sequential runs.
import { redactAndTruncate } from "../../core/secrets.ts";
import { PRODUCER } from "../../service/scenario/trial.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { Profiler } from "./profiler.ts";
import { findSharedMarker } from "./shared-keys.ts";

const NAME_THE_WORK = "from a field that names the job's own work. Check that the job's data has that field.";

export function explainJobPair(profiler: Profiler, { schedule, run }: JudgedRun): { cause: string; fix: string } {
  const { mode } = schedule.trial;
  const { overlap, reusedKeys = [], deduplicatedCalls = [] } = run.outcome!;
  if (mode === "overtaken")
    return {
      cause: "The producer adds the job before its own last write.",
      fix: "Add the job after the commit, or after the producer's last write.",
    };
  if (mode === "consecutive-jobs" && reusedKeys.length + deduplicatedCalls.length > 0)
    return {
      cause: "Both jobs send the same idempotency key, so the provider does not carry out the second call.",
      fix: `Build the key ${NAME_THE_WORK}`,
    };
  if (mode === "consecutive-jobs") {
    const marker = findSharedMarker(profiler);
    return {
      cause: `Both jobs store the same marker${marker ? ` (${redactAndTruncate(marker, 80)})` : ""}, so the second seems to be done.`,
      fix: `Build the marker ${NAME_THE_WORK}`,
    };
  }
  if (schedule.faults[0]?.at.process === PRODUCER)
    return {
      cause: "The second producer ran between two commands of the first.",
      fix: "Make the producer's check and its write one atomic step, and add the job after the data is stored.",
    };
  if (overlap?.isSecondQueued === false)
    return {
      cause:
        "The producer added no second job, because the first was still active. The first had already done its work.",
      fix: "Merge a job only into one that has not started. Give each job its own jobId, or use BullMQ's deduplication with keepLastIfActive.",
    };
  if (mode === "jobs-in-one-worker")
    return {
      cause: "No order that was tried in two processes did this harm.",
      fix: "If the jobs share a variable, make it local. If they share a connection, give each transaction its own.",
    };
  return {
    cause: "The second job ran between two steps of the first, and both use the same data.",
    fix: "Change shared data in one atomic step, such as INCRBY or a single UPDATE, or under a lock. If the lock is busy, retry the job instead of skipping it.",
  };
}
