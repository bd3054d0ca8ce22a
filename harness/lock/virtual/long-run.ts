import type { LockPlan } from "../../contracts/lock-plan.ts";
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import { mergeFindingLists } from "../../results/causes.ts";
import type { ArmFigures, ArmResult, Latency, LockResult } from "../../results/lock-schema.ts";
import { mergeDuplicateStatistics } from "../../results/unite-rounds.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import type { InconclusiveReason } from "../judge.ts";
import type { LockRunMeta } from "../judge-run.ts";
import { decideRunStatus, whyStatisticallyUnderpowered } from "../result/status.ts";
import { runTasksOnAllCores } from "./process.ts";
import type { LongRunPartResult } from "./simulation-server.ts";

// A history has about 5.5 kB for each job and lock, and 72 hours have five million jobs. So a long run consists of parts. Each part is a usual run with a seed of
// its own. It is judged as soon as it ends, and only its figures are kept.

export interface LongRunPlan {
  count: number;
  /**
   * Plans the second or a later one of the shorter runs (parts) into which a long simulation is split. The first uses the run's main
   * plan.
   */
  planOf(part: number): LockPlan;
}

/**
 * Simulates and checks, on all cores, the remaining shorter runs (parts) of a long simulation. Results arrive in order, whatever the
 * number of processes.
 * @param onPart returns true to end the simulation
 */
export function simulateRestOfLongRun(
  { count, planOf }: LongRunPlan,
  meta: LockRunMeta,
  owner: ProcessOwner,
  onPart: (part: LongRunPartResult) => boolean | Promise<boolean>,
): Promise<void> {
  return runTasksOnAllCores(
    { count: count - 1, owner },
    ({ call }, index) => call("judge", planOf(index + 2), meta),
    onPart,
  );
}

/**
 * Appends one part's result to a long run. To save memory, the previous part's histograms and findings are merged into the new one,
 * leaving only its counts. The first part and any failed part stay whole, because the report shows them.
 */
export function appendLongRunResult(parts: LockResult[], part: LockResult): void {
  const [first, last] = [parts[0]!, parts.at(-1)!];
  if (part.status === "failed") return void parts.push(part);
  const { status, statusReason, properties, power, bounds, removed, warnings } = part;
  const takesOver = last !== first;
  const arms = part.arms.map((arm, index) => {
    const sum = takesOver ? mergeRoundMetrics([last.arms[index]!, arm]) : arm;
    return { ...withLatencies(arm, sum), rounds: [], series: [], acquires: undefined };
  });
  const findings = mergeFindingLists(takesOver ? [last.findings, part.findings] : [part.findings]);
  if (takesOver) Object.assign(last, { findings: [], arms: last.arms.map((arm) => withLatencies(arm, undefined)) });
  parts.push({ ...first, status, statusReason, properties, power, bounds, removed, warnings, findings, arms });
}

const NO_VALUES: Latency = { count: 0, p50Ms: null, p90Ms: null, p99Ms: null, p999Ms: null, maxMs: null, hdr: "" };

function withLatencies(arm: ArmResult, of: ArmFigures | undefined): ArmResult {
  const { acquire = NO_VALUES, acquireOutsideFaults = NO_VALUES, response = NO_VALUES, service = NO_VALUES } = of ?? {};
  const { waits = NO_VALUES, nextGrants = NO_VALUES } = of?.contention ?? {};
  const contention = arm.contention && { ...arm.contention, waits, nextGrants };
  const { grant = NO_VALUES, acquireInBursts = NO_VALUES } = of ?? {};
  return { ...arm, grant, acquire, acquireOutsideFaults, acquireInBursts, response, service, contention };
}

interface WholeRun {
  /** The plan of the first of the shorter runs into which a long simulation is split. */
  plan: LockPlan;
  /** How many parts the long run was split into. */
  planned: number;
  interrupted: string | undefined;
}

/**
 * The result of a long run. Figures, findings and verdict are those of all parts. Rounds, faults and charts are those of the last part
 * that failed, or else of the first part.
 */
export function mergeLongRunResults(
  parts: readonly LockResult[],
  { plan, planned, interrupted }: WholeRun,
): LockResult {
  const [first] = parts as [LockResult];
  const shown = parts.findLast(({ status }) => status === "failed") ?? first;
  const whole = {
    ...shown,
    ...mergeDuplicateStatistics(parts),
    seed: plan.seed,
    parts: { planned, done: parts.length, shown: parts.indexOf(shown) + 1 },
    trials: first.trials,
    warnings: [...new Set(parts.flatMap(({ warnings }) => warnings))],
    findings: mergeFindingLists([shown, ...parts.filter((part) => part !== shown)].map(({ findings }) => findings)),
    arms: shown.arms.map((arm, index) => {
      const figures = parts.map(({ arms }) => arms[index]!);
      return { ...arm, ...mergeRoundMetrics(figures) };
    }),
  };
  // One segment of a long simulation may have too few no-lock duplicates for a verdict, so these are summed over all segments. A
  // segment that is inconclusive for any other reason makes the whole run inconclusive.
  const doubts: InconclusiveReason[] = [];
  const rows = parts.flatMap(({ properties = [], power, arms }, index) =>
    properties.map((row): Property => {
      if (row.state !== "not tested") return row;
      const jobs = arms.find(({ name }) => name === row.arm)?.jobs.executed ?? 0;
      if (row.message === whyStatisticallyUnderpowered({ plan, power, interrupted: undefined }))
        return decidePassedOrUntested({ arm: row.arm, name: row.name }, { claim: "lock: jobs", evidence: { jobs } });
      doubts.push({ arm: row.arm, property: row.name, message: `In part ${index + 1}: ${row.message}` });
      return row;
    }),
  );
  const wholePlan = { ...plan, rounds: parts.flatMap(() => plan.rounds) };
  return {
    ...whole,
    ...decideRunStatus({ ...whole, plan: wholePlan, properties: mergePropertyResults(rows), doubts, interrupted }),
  };
}
