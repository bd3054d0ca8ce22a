// What can be compared between two runs with different seeds.
import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";

/**
 * A run's fault plan as text without the targets, which the seed picks, so that runs with different seeds can be
 * compared.
 */
const withoutTargets = ({ plan }: LockResult): string => plan.faultsText.replaceAll(/target=[^,)]*/g, "");

/**
 * Whether two runs' faults differ only because of their seeds. A long run stores one round, which has a seed of its
 * own. Faults from a file, which may have been edited, must match except for their targets.
 */
export function faultsDifferOnlyBySeed(base: LockResult, head: LockResult): boolean {
  const [asked, askedNow] = [base, head].map(({ config }) => [config.faults ?? []].flat().join("\n"));
  const isSameDraw = base.seed === head.seed && base.parts?.shown === head.parts?.shown;
  if (isSameDraw || asked !== askedNow) return false;
  const namesFile = /\.(ya?ml|json)$/im.test(asked ?? "");
  return withoutTargets(base) === withoutTargets(head) || (asked !== "" && !namesFile);
}

/** Whether both runs injected the same kinds and sizes of faults, with the same server layout. */
export const hasSameFaultsAndServers = (base: LockResult, head: LockResult): boolean =>
  withoutTargets(base) === withoutTargets(head) && base.config.queueOn === head.config.queueOn;

/** Metrics that depend on the seed, which determines each job's duration and key. */
const SEED_DEPENDENT = /^(response|grant)\./;

/** Excludes seed-dependent metrics from the verdict. */
export const excludeSeedDependentMetrics = (metrics: readonly ComparedMetric[]): ComparedMetric[] =>
  metrics.map((metric) => {
    if (!SEED_DEPENDENT.test(metric.metric)) return metric;
    const { requests: _, ...rest } = metric;
    return { ...rest, gated: false, verdict: "inconclusive", looksWorse: false, note: "not tested: the seeds differ" };
  });

const LEFT_OUT: Partial<Record<RunResult["kind"], string>> = {
  lock: "job response and wait times, which depend on the random jobs",
  explore: "safety margins, and whether the base run's defects are fixed",
  converge: "whether the base run's failures are fixed",
  matrix: "whether a cell changed by chance",
  simulation: "individual schedules",
};

/**
 * Lists what cannot be compared across seeds. `harness app` is barely affected, because its faults are triggered by
 * jobs.
 */
export function listNotComparableAcrossSeeds(base: RunResult, head: RunResult): string[] {
  const leftOut = LEFT_OUT[base.kind];
  if (base.seed === head.seed || leftOut === undefined) return [];
  if (base.kind === "converge" && base.findings.length === 0) return [];
  return [`${leftOut} (the seeds differ)`];
}
