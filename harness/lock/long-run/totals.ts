// The result of a long run, real or simulated. Each part is added when it has been judged, and is then forgotten.
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import { mergeFindingLists } from "../../results/causes.ts";
import type { LatencyBenchmark, LockResult, MemoryUse } from "../../results/lock-schema.ts";
import { mergeDuplicateStatistics } from "../../results/unite-rounds.ts";
import { rateOverRounds } from "../../statistics/intervals.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import type { InconclusiveReason } from "../judge.ts";
import { decideRunStatus, whyStatisticallyUnderpowered } from "../result/status.ts";
import { Timeline } from "./timeline.ts";

/** What is known about a part besides its result. */
export interface PartFacts {
  /** True if the run folder has this part's plan and history, so that the report shows its rounds and faults. */
  isShown: boolean;
  /** True if another part makes up for this one, so that what it failed to test is no doubt. */
  isRepeated?: boolean | undefined;
  /** How long the part's load lasted, if it was cut short. */
  loadMs?: number | undefined;
  holdfastRssBytes?: number | undefined;
  /** The memory in use after the part, by the name of each lock and baseline. */
  memory?: ReadonlyMap<string, MemoryUse> | undefined;
}

/** The evidence that any part has unless the lock stopped working. Other evidence is needed only once in the run. */
const SIGNS_OF_WORK = ["grants", "jobs", "calls"];

export class LongRunTotals {
  private readonly plan: LockPlan;
  planned: number;
  private readonly timeline = new Timeline();
  /** The first reason for each property that some part left inconclusive. */
  private readonly doubts = new Map<string, InconclusiveReason>();
  /** The first part, with the figures, findings and properties of all parts. */
  private merged: LockResult | undefined;
  private shown: { result: LockResult; part: number } | undefined;
  loadMs = 0;
  done = 0;

  /** @param plan the plan of the first part */
  constructor(plan: LockPlan, planned: number) {
    this.plan = plan;
    this.planned = planned;
  }

  add(result: LockResult, facts: PartFacts): void {
    const { loadMs = result.plan.roundMs * result.plan.rounds, holdfastRssBytes, memory } = facts;
    this.done += 1;
    const rows = result.properties.filter((row) => !(facts.isRepeated && row.state === "not tested" && row.missing));
    const part = { ...result, properties: rows.flatMap((row) => this.weigh(row, result)) };
    this.merged = this.merged ? mergeParts(this.merged, part, [this.loadMs, loadMs]) : part;
    this.loadMs += loadMs;
    if (facts.isShown) this.shown = { result, part: this.done };
    this.timeline.add({
      loadMs,
      holdfastRssBytes,
      arms: result.arms.map(({ name, role, jobs: { executed, duplicated, lost }, acquireOutsideFaults: acquire }) => ({
        name,
        isLock: role === "lock",
        executed,
        duplicated,
        lost,
        acquire,
        memory: memory?.get(name),
      })),
    });
  }

  /** Replaces a lock's latency benchmark with a later one. What only the first one measures stays. */
  replaceBenchmark(later: LatencyBenchmark): void {
    const { merged } = this;
    const latency = merged?.latency?.map((one) =>
      one.arm === later.arm ? { ...one, ...later, audit: one.audit } : one,
    );
    this.merged = merged && { ...merged, latency };
  }

  /** Keeps the run from passing. */
  addDoubt(reason: InconclusiveReason): void {
    this.doubts.getOrInsert(`${reason.arm}\n${reason.property}`, reason);
  }

  /** Figures, findings and verdict are those of all parts so far. Rounds and faults are those of the shown part. */
  result(interrupted: string | undefined): LockResult {
    const { merged, shown, plan, planned, done } = this;
    if (!merged || !shown) throw new Error("A long run has no result before a part has been shown.");
    const timeline = this.timeline.points();
    const arms = merged.arms.map((arm, index) => {
      const { rounds, series, seriesStepMs, acquires } = shown.result.arms[index]!;
      const clusters = timeline.map(({ arms }) => ({ seen: arms[index]!.duplicated, n: arms[index]!.executed }));
      const jobs = { ...arm.jobs, duplicateRate95: rateOverRounds(clusters).interval };
      return { ...arm, jobs, rounds, series, seriesStepMs, acquires };
    });
    const whole = {
      ...merged,
      plan: shown.result.plan,
      faults: shown.result.faults,
      arms,
      parts: { planned, done, shown: shown.part, timeline },
    };
    const { properties } = merged;
    return {
      ...whole,
      leftOut: whole.leftOut?.filter((line) => !properties.some(({ name }) => line.startsWith(`${name}: `))),
      ...decideRunStatus({
        ...whole,
        plan: { ...plan, roundMs: plan.roundMs * done },
        properties,
        doubts: [...this.doubts.values()],
        interrupted,
      }),
    };
  }

  /** Returns what one part's row adds to the table, and notes a row that makes the whole run inconclusive. */
  private weigh(row: Property, { status, power, arms, simulated }: LockResult): Property[] {
    if (row.state !== "not tested") return [row];
    if (status === "interrupted") return [];
    const { arm, name, message, missing } = row;
    // One part may have too few duplicates in its baseline for a verdict, so these are summed over all parts.
    if (message === whyStatisticallyUnderpowered({ plan: this.plan, power, interrupted: undefined })) {
      const jobs = arms.find((one) => one.name === arm)?.jobs.executed ?? 0;
      return [decidePassedOrUntested({ arm, name }, { claim: "lock: jobs", evidence: { jobs } })];
    }
    if (missing === undefined || missing.some((unit) => SIGNS_OF_WORK.includes(unit)))
      this.addDoubt({
        arm,
        property: name,
        message: `In ${simulated ? "part" : "round"} ${this.done}: ${message}`,
      });
    return [row];
  }
}

function mergeParts(total: LockResult, part: LockResult, loadsMs: readonly number[]): LockResult {
  const both = [total, part];
  const needsLongerTtl = (part.advice.suggestedTtlMs ?? 0) > (total.advice.suggestedTtlMs ?? 0);
  return {
    ...total,
    ...mergeDuplicateStatistics(both),
    arms: total.arms.map((arm, index) => ({ ...arm, ...mergeRoundMetrics([arm, part.arms[index]!], loadsMs) })),
    properties: mergePropertyResults(both.flatMap(({ properties }) => properties)),
    findings: mergeFindingLists(both.map(({ findings }) => findings)),
    suspicions: mergeFindingLists(both.map(({ suspicions = [] }) => suspicions)),
    limits: keepFirstOfEach(
      both.flatMap(({ limits }) => limits),
      ({ arm, message }) => `${arm}\n${message}`,
    ),
    // A warning that recurs with other numbers would otherwise be listed once for each part.
    warnings: keepFirstOfEach(
      both.flatMap(({ warnings }) => warnings),
      (text) => text.replace(/once|[\d.,]+ ?(times|[µm]?s\b)?/g, ""),
    ),
    advice: needsLongerTtl ? part.advice : total.advice,
  };
}

const keepFirstOfEach = <Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] =>
  [...Map.groupBy(items, keyOf).values()].map(([first]) => first!);
