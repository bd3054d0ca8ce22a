import { findHotKeys } from "../../contracts/lock-plan.ts";
import type { TimeSpan } from "../../history/fault-windows.ts";
import type { JobExecution } from "../../history/round-index.ts";
import type { HotKeyFigures } from "../../results/lock-schema.ts";
import { jainIndex } from "../../statistics/fairness.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { mean, sorted } from "../../statistics/quantiles.ts";
import { sum } from "../../statistics/sums.ts";
import { isGranted, type LockHold } from "../checks/holds.ts";
import type { LockRound } from "../checks/round.ts";
import { processOrRoundEndNs } from "../checks/taken-times.ts";

/** The figures of a round in which workers competed for a few keys. Undefined: the round had another load. */
export function measureHotKeys(round: LockRound, load: TimeSpan): HotKeyFigures | undefined {
  const { plan, holds, index, capabilities } = round;
  const hotKeys = findHotKeys(plan);
  if (!hotKeys) return undefined;
  const executions = [...index.executions.values()];
  const granted = holds.filter(({ startNs }) => startNs <= load.endNs);
  const ended = granted.filter(({ endNs }) => endNs <= load.endNs);
  const mostHolds = Math.min(hotKeys.count * capabilities.holders, plan.workers * plan.concurrency);
  const possibleNs = mostHolds * (load.endNs - load.startNs);
  const byWorker = Map.groupBy(granted, ({ execution }) => execution.worker);
  const workers = Array.from({ length: plan.workers }, (_, index) => index + 1);
  const loadMs = (load.endNs - load.startNs) / 1e6;
  return {
    meanHoldMs: mean(ended.map(({ startNs, endNs }) => (endNs - startNs) / 1e6)),
    shareOfCeiling: possibleNs > 0 ? sum(holds, (hold) => lengthWithin(hold, load)) / possibleNs : 0,
    handOver: summariseLatencies([...Map.groupBy(granted, ({ key }) => key).values()].flatMap(timeHandOvers)),
    fairness: jainIndex(workers.map((worker) => byWorker.get(worker)?.length ?? 0)),
    longestStarvationMs: measureLockWaitsNs(round).reduce((longest, ns) => Math.max(longest, ns), 0) / 1e6,
    starvingMs: Object.fromEntries(workers.filter((one) => !byWorker.has(one)).map((one) => [one, loadMs])),
    retries: sum(executions, ({ acquires }) => Math.max(0, acquires.length - 1)),
  };
}

/** Each wait for a lock, from the first attempt and including all refused retries, in ns. */
export const measureLockWaitsNs = (round: LockRound): number[] =>
  [...round.index.executions.values()]
    .map((execution) => findWait(round, execution))
    .map(({ startNs, endNs }) => endNs - startNs);

const firstCallNs = ({ acquires, last }: JobExecution): number => (acquires[0]?.invoke ?? last).atNs;

/** How long an execution waited for its lock. Without a grant, that is until its last call or its worker ends. */
function findWait(round: LockRound, execution: JobExecution): TimeSpan {
  const { acquires } = execution;
  const endNs = (acquires.find(isGranted) ?? acquires.at(-1))?.end?.atNs ?? processOrRoundEndNs(round, execution);
  return { startNs: firstCallNs(execution), endNs };
}

const lengthWithin = (span: TimeSpan, bounds: TimeSpan): number =>
  Math.max(0, Math.min(span.endNs, bounds.endNs) - Math.max(span.startNs, bounds.startNs));

/**
 * How long one key was free before each grant to a worker that was already waiting. The holds are in the order of their
 * grants. Example: A calls release at 10 ms. B has waited since 4 ms, and is granted the key at 13 ms. That is 3 ms.
 */
function timeHandOvers(holds: readonly LockHold[]): number[] {
  const endsNs = sorted(holds.map(({ endNs }) => endNs));
  let ended = 0;
  return holds.flatMap(({ execution, startNs }) => {
    while (ended < endsNs.length && endsNs[ended]! < startNs) ended += 1;
    const freedNs = endsNs[ended - 1];
    return freedNs !== undefined && firstCallNs(execution) < freedNs ? [startNs - freedNs] : [];
  });
}
