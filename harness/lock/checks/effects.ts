import type { HistoryEvent } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { clockErrorNs, type JobExecution, type RoundIndex } from "../../history/round-index.ts";

/** The side effect of one job execution. It counts once, even if a client resent it. */
export interface ExecutionEffect {
  execution: string;
  job: string;
  /** The steps that the worker recorded. Absent if the worker's journal was lost. */
  steps: JobExecution | undefined;
  /**
   * The event that proves the side effect happened: its entry in the shared effect log, or else the confirmation that
   * the worker received.
   */
  proof: HistoryEvent;
  /** When the worker sent the effect. */
  atNs: number;
  /**
   * The period in which the job was certainly running: from the grant, or the delivery, until its last effect returned.
   */
  startNs: number;
  endNs: number;
}

/**
 * Lists each job's side effects in the order in which they were sent. They come from the shared effect log, and from
 * the confirmations that workers recorded, because the log may be incomplete after an interrupted round.
 */
export const effectsByJob = memoizePerObject(
  (index: RoundIndex): ReadonlyMap<string, readonly ExecutionEffect[]> => readEffects(index),
);

function readEffects(index: RoundIndex): Map<string, ExecutionEffect[]> {
  const byJob = new Map<string, ExecutionEffect[]>();
  const seen = new Set<string>();
  const fenced = new Set<string>();
  const note = (execution: string, job: string | undefined, proof: HistoryEvent) => {
    if (job === undefined || seen.has(execution)) return;
    seen.add(execution);
    const steps = index.executions.get(execution);
    const effect = describe(steps, execution, job, proof, steps ? clockErrorNs(index, steps) : 0);
    byJob.getOrInsertComputed(job, () => []).push(effect);
  };
  for (const entry of index.witness) {
    if (entry.execution === undefined) continue;
    if (entry.outcome === "fenced") fenced.add(entry.execution);
    else note(entry.execution, entry.job, entry);
  }
  for (const { id, job, effects } of index.executions.values()) {
    if (fenced.has(id)) continue;
    const confirmed = effects.find(({ end }) => end?.phase === "ok" && end.outcome !== "fenced");
    if (confirmed?.end) note(id, job, confirmed.end);
  }
  for (const effects of byJob.values()) if (effects.length > 1) effects.sort((a, b) => a.atNs - b.atNs);
  return byJob;
}

function describe(
  steps: JobExecution | undefined,
  execution: string,
  job: string,
  proof: HistoryEvent,
  errorNs: number,
): ExecutionEffect {
  const firstEffect = steps?.effects[0];
  const lastEffect = steps?.effects.at(-1);
  const taken = typeof proof.detail?.atNs === "number" ? proof.detail.atNs : proof.atNs;
  const atNs = (firstEffect?.invoke ?? firstEffect?.end)?.atNs ?? taken;
  const grant = steps?.acquires.find(({ end }) => end?.phase === "ok")?.end;
  return {
    execution,
    job,
    steps,
    proof,
    atNs,
    startNs: ((grant ?? steps?.deliver)?.atNs ?? atNs) + errorNs,
    endNs: Math.max(atNs, (lastEffect?.end ?? lastEffect?.invoke)?.atNs ?? atNs) - errorNs,
  };
}

/**
 * Lists the documents that received different values. Repeating an idempotent job produces none, because it always
 * writes the same value.
 */
export function findConflictingDocuments(index: RoundIndex): string[] {
  const writes = index.witness.flatMap(({ outcome, detail }) =>
    outcome === "accepted" && typeof detail?.document === "string" && typeof detail.value === "number"
      ? [{ document: detail.document, value: detail.value }]
      : [],
  );
  return [...Map.groupBy(writes, ({ document }) => document)]
    .filter(([, own]) => own.some(({ value }) => value !== own[0]!.value))
    .map(([document]) => document);
}
