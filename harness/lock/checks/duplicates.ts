import type { HistoryEvent } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import {
  clockErrorNs,
  findWorkerIncarnation,
  type RoundIndex,
  readLockCapabilities,
} from "../../history/round-index.ts";
import { type ExecutionEffect, effectsByJob } from "./effects.ts";
import { findInjectedKill } from "./holds.ts";

/** A duplicate job: one whose side effect was performed by more than one execution. */
export interface DuplicateJob {
  index: RoundIndex;
  job: string;
  /** The job's effects, in the order in which they were sent. */
  effects: readonly ExecutionEffect[];
  /**
   * How the job came to run twice. `concurrent`: two executions overlapped. `sequential`: none did. `inherent`:
   * sequential, and unavoidable with any lock, because each earlier execution was killed by a fault, or its
   * acknowledgement was lost or refused.
   */
  class: "concurrent" | "sequential" | "inherent";
  /** The two executions that the finding shows as evidence. */
  pair: readonly [ExecutionEffect, ExecutionEffect];
}

/**
 * Finds the jobs whose side effect happened more than once. In the no-lock baseline, they prove that the injected
 * faults can cause duplicates.
 */
export const findDuplicateJobs = memoizePerObject((index: RoundIndex): readonly DuplicateJob[] =>
  [...effectsByJob(index)].flatMap(([job, effects]) => (effects.length > 1 ? [classify(index, job, effects)] : [])),
);

function classify(index: RoundIndex, job: string, effects: readonly ExecutionEffect[]): DuplicateJob {
  const concurrent = overlappingPair(index, effects);
  if (concurrent) return { index, job, effects, class: "concurrent", pair: concurrent };
  const pairs = effects.slice(1).map((effect, before) => [effects[before]!, effect] as const);
  const blamed = pairs.find(([before]) => !redeliveryCause(index, before));
  return { index, job, effects, class: blamed ? "sequential" : "inherent", pair: blamed ?? pairs[0]! };
}

/**
 * Finds the first two executions whose work or lock holds overlapped. A job has few executions, so all pairs are
 * compared.
 */
function overlappingPair(
  index: RoundIndex,
  effects: readonly ExecutionEffect[],
): readonly [ExecutionEffect, ExecutionEffect] | undefined {
  for (const [position, first] of effects.entries()) {
    for (const second of effects.slice(position + 1)) {
      if (first.startNs < second.endNs && second.startNs < first.endNs) return [first, second];
      if (grantedNs(index, second) < releasedNs(index, first)) return [first, second];
    }
  }
  return undefined;
}

/** The latest time at which this execution may have got the lock. */
function grantedNs(index: RoundIndex, { steps }: ExecutionEffect): number {
  const grant = steps?.acquires.find(({ end }) => end?.phase === "ok")?.end;
  return grant ? grant.atNs + clockErrorNs(index, steps!) : Number.POSITIVE_INFINITY;
}

/** The earliest time at which this execution may have given the lock back. 0: it never did. */
function releasedNs(index: RoundIndex, { steps }: ExecutionEffect): number {
  const release = steps?.releases[0]?.invoke;
  return release ? release.atNs - clockErrorNs(index, steps!) : 0;
}

/**
 * The event that makes a second execution unavoidable under any lock: a planned kill, or an unknown or refused
 * acknowledgement.
 */
export function redeliveryCause(index: RoundIndex, { steps }: ExecutionEffect): HistoryEvent | undefined {
  if (!steps || steps.acks.some(({ end }) => end?.phase === "ok")) return undefined;
  const unknown = steps.acks.find(({ end }) => end?.phase === "info" && end.outcome === "unknown");
  if (unknown) return unknown.end;
  // If the queue rejected the acknowledgement (`gone`), it redelivers the job. The duplicate is then not the lock's
  // fault, unless the queue's own lock is under test.
  const gone = steps.acks.find(({ end }) => end?.phase === "fail" && end.outcome === "gone");
  if (gone && readLockCapabilities(index).decides) return gone.end;
  const incarnation = findWorkerIncarnation(index, steps);
  return incarnation && findInjectedKill(index, incarnation)?.event;
}
