import type { Check, Evidence, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy, oncePerObject } from "../../core/collections.ts";
import { count } from "../../core/words.ts";
import { capabilitiesOf, clockErrorNs, indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { type ExecutionEffect, effectsByJob } from "./effects.ts";
import { excerpt, worker } from "./findings.ts";
import { plannedKill } from "./holds.ts";

/** A job that had more than one effect. */
export interface Duplicate {
  index: RoundIndex;
  job: string;
  /** In the order in which they were sent. */
  effects: readonly ExecutionEffect[];
  /**
   * `concurrent`: two of its executions worked at the same time. `sequential`: none did. `inherent`: sequential, and
   * any lock has such duplicates. Before each repetition, the worker was killed by a planned fault, or the result of
   * its acknowledgement is unknown, or the queue refused the acknowledgement.
   */
  class: "concurrent" | "sequential" | "inherent";
  /** The two executions that are shown. */
  pair: readonly [ExecutionEffect, ExecutionEffect];
}

/** Every job has its effect only once. */
export const duplicates: Check = {
  name: "duplicates",
  summary: "Every job is done only once",
  classes: {
    concurrent: {
      title: "The same job ran twice at the same time",
      why: "The queue delivered the job twice, and the lock did not keep the second worker out while the first was at work.",
      fix: "The finding of exclusion, if there is one, says why the lock failed. An idempotent job, or a fencing token that the resource checks, makes a second run harmless.",
      followsFrom: ["exclusion", "fencing: token out of order", "fencing: token went backwards"],
    },
    sequential: {
      title: "A job was done again after it had been done",
      why: "The queue delivered the job twice. The second worker got the lock after the first, and did not notice that the work was done.",
      fix: "Acknowledge the job before the lock is released (--ack inside). After the grant, ask the queue whether the delivery is still the latest, or keep a mark for finished jobs.",
      followsFrom: ["hygiene: unplanned exit"],
    },
    inherent: {
      title: "A job was done again after a crash or a lost acknowledgement",
      why: "The work was done, but the queue never learned it, so it delivered the job again. No lock can prevent this, and it does not count as a failure.",
      fix: "Make the job idempotent, for example with a request number that the receiver remembers.",
    },
  },
  timed: true,
  check(run) {
    const found = lockRounds(run).flatMap((armRound) => duplicatesOf(indexRound(armRound)));
    const groups = groupBy(found, ({ index, class: kind }) => `${index.armRound.arm}\n${kind}`);
    return [...groups.values()].map(toFinding);
  },
};

/** The jobs of a round that had more than one effect. In a control arm, they prove that the faults can cause duplicates. */
export const duplicatesOf = oncePerObject((index: RoundIndex): readonly Duplicate[] =>
  [...effectsByJob(index)].flatMap(([job, effects]) => (effects.length > 1 ? [classify(index, job, effects)] : [])),
);

function classify(index: RoundIndex, job: string, effects: readonly ExecutionEffect[]): Duplicate {
  const concurrent = overlappingPair(index, effects);
  if (concurrent) return { index, job, effects, class: "concurrent", pair: concurrent };
  const pairs = effects.slice(1).map((effect, before) => [effects[before]!, effect] as const);
  const blamed = pairs.find(([before]) => !excuse(index, before));
  return { index, job, effects, class: blamed ? "sequential" : "inherent", pair: blamed ?? pairs[0]! };
}

/**
 * The first pair that worked at the same time, or had the lock at the same time. A job has few executions: all pairs
 * are compared.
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

/** The event that makes a second execution unavoidable under any lock: a planned kill, or an unknown or refused acknowledgement. */
function excuse(index: RoundIndex, { steps }: ExecutionEffect): HistoryEvent | undefined {
  if (!steps || steps.acks.some(({ end }) => end?.phase === "ok")) return undefined;
  const unknown = steps.acks.find(({ end }) => end?.phase === "info" && end.outcome === "unknown");
  if (unknown) return unknown.end;
  // The queue treated the job as failed, and delivers it again. This is no excuse if the queue's own lock is under
  // test.
  const gone = steps.acks.find(({ end }) => end?.phase === "fail" && end.outcome === "gone");
  if (gone && capabilitiesOf(index).decides) return gone.end;
  const incarnation = index.incarnations.get(`${steps.worker}.${steps.incarnation}`);
  return incarnation && plannedKill(index, incarnation)?.event;
}

const EXPLANATIONS: Record<Duplicate["class"], string> = {
  concurrent: "two executions worked at the same time",
  sequential: "the job ran again after its effect",
  inherent:
    "the job ran again after a planned kill or an acknowledgement that did not count, which no lock can prevent",
};

function toFinding(found: readonly Duplicate[]): Finding {
  const worst = greatest(found, ({ effects }) => effects.length);
  const { index, class: kind, job, effects } = worst;
  const others = found.length > 1 ? ` ${count(found.length, "job")} in all.` : "";
  return {
    check: duplicates.name,
    class: kind,
    arm: index.armRound.arm,
    count: found.length,
    message: `Job ${job} was done ${effects.length} times: ${EXPLANATIONS[kind]}.${others}`,
    inherent: kind === "inherent" ? true : undefined,
    evidence: evidenceOf(worst),
  };
}

function evidenceOf({ index, class: kind, pair: [first, second] }: Duplicate): Evidence[] {
  const excused = kind === "inherent" ? excuse(index, first) : undefined;
  const acknowledged = kind === "sequential" ? first.steps?.acks.at(-1) : undefined;
  return excerpt(
    ...beginning(first, "first"),
    ...sent(first, "first"),
    [excused, "whether the job is done is unknown to the queue from here on"],
    [acknowledged?.end ?? acknowledged?.invoke, "its acknowledgement"],
    ...beginning(second, "second"),
    ...sent(second, "second"),
  );
}

function beginning({ steps }: ExecutionEffect, which: string): [HistoryEvent | undefined, string][] {
  const grant = steps?.acquires.find(({ end }) => end?.phase === "ok")?.end;
  const begun = grant ?? steps?.deliver;
  return [[begun, begun ? `the ${which} execution begins on ${worker(begun)}` : ""]];
}

function sent({ steps, proof }: ExecutionEffect, which: string): [HistoryEvent | undefined, string][] {
  const { invoke, end } = steps?.effects[0] ?? {};
  const journalled = invoke ?? end;
  return journalled
    ? [
        [journalled, `the effect of the ${which} execution`],
        [steps?.effects.at(-1)?.end, `the ${which} execution is done with its effect`],
      ]
    : [[proof, `the effect of the ${which} execution, as the witness saw it`]];
}
