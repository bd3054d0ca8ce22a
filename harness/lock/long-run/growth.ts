// Watches the locks' resources over the rounds of a long real run, and fails the run if one grows steadily.
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import type { LeakTest } from "../../results/leak-schema.ts";
import { describeLeak } from "../../results/leak-texts.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { judgeLongUse } from "../leaks/judge.ts";
import { MIN_READINGS } from "../leaks/steady-growth.ts";
import { DEFAULT_CALLS_PER_MINUTE, NO_LEAK } from "../leaks/terms.ts";
import { listResetGaps } from "./gentle-reset.ts";
import { averageLevels, LockGrowth, type ResourcesInUse } from "./lock-growth.ts";

export class GrowthWatch {
  private readonly plan: LockPlan;
  private readonly locks = new Map<string, LockGrowth>();
  /** The latest rate of each lock under `--rate max`. */
  private readonly cyclesPerMinute = new Map<string, number>();
  private readonly benchmarkCalls = new Map<string, number>();
  private readonly announced = new Set<string>();

  constructor(plan: LockPlan) {
    this.plan = plan;
  }

  /** Counts a benchmark's calls towards the next readings. */
  addCalls(arm: string, calls: number): void {
    this.benchmarkCalls.set(arm, (this.benchmarkCalls.get(arm) ?? 0) + calls);
  }

  /** Adds the readings after a round, by the name of each lock and baseline. */
  add({ arms, plan: { roundMs } }: LockResult, inUse: ReadonlyMap<string, ResourcesInUse>): void {
    // The baseline's workers run the same jobs and queue, so what they gain is not the lock's.
    const baseline = inUse.get(arms.find(({ role }) => role === "control")?.name ?? "");
    const { heap: baselineHeapBytes } = baseline ? averageLevels(baseline.workers) : { heap: 0 };
    if (baselineHeapBytes === undefined) return;
    for (const { name, role, jobs, acquire } of arms) {
      const own = inUse.get(name);
      if (role !== "lock" || !own) continue;
      const calls = this.plan.load.kind === "open" ? jobs.executed : acquire.count;
      if (this.plan.load.kind === "max") this.cyclesPerMinute.set(name, (60_000 * calls) / roundMs);
      const allCalls = calls + (this.benchmarkCalls.get(name) ?? 0);
      this.benchmarkCalls.delete(name);
      this.growthOf(name).add({ calls: allCalls, loadMs: roundMs }, own, baselineHeapBytes);
    }
  }

  /** Adds the growth so far to the leak tests of a result, and decides its status again. */
  judge(result: LockResult): LockResult {
    const leaks = this.plan.arms.filter(({ role }) => role === "lock").map((arm) => this.testOf(arm, result));
    const { findings, properties, leftOut } = judgeLongUse(leaks, []);
    const judged = {
      ...result,
      leaks,
      findings: [...result.findings.filter(({ property }) => property !== NO_LEAK), ...findings],
      properties: [...result.properties.filter(({ name }) => name !== NO_LEAK), ...properties],
      leftOut: [...new Set([...(result.leftOut ?? []), ...leftOut])],
    };
    if (verdictOf(properties) !== "failed" || result.status === "failed" || result.status === "interrupted")
      return judged;
    const statusReason = findings.map(({ arm, message }) => `${arm}: ${message}`).join(" ");
    return { ...judged, status: "failed", statusReason };
  }

  /** Describes each leak that the rounds have begun to show since the last call. */
  listNews(result: LockResult): string[] {
    return (this.judge(result).leaks ?? []).flatMap(({ arm, found, callsPerMinute }) =>
      found.flatMap((leak) => {
        const id = `${arm} ${leak.what}`;
        if (leak.kind !== undefined || this.announced.has(id)) return [];
        this.announced.add(id);
        return `${arm} leaks. ${describeLeak(leak, callsPerMinute)}`;
      }),
    );
  }

  private growthOf(arm: string): LockGrowth {
    return this.locks.getOrInsertComputed(arm, () => new LockGrowth(this.plan.workers));
  }

  private testOf({ name: arm, lock }: PlannedArm, { leaks = [] }: LockResult): LeakTest {
    const { load } = this.plan;
    const callsPerMinute =
      load.kind === "open" ? load.perMinute : this.cyclesPerMinute.get(arm) || DEFAULT_CALLS_PER_MINUTE;
    const untested = { arm, callsPerMinute, calls: 0, found: [], kept: [], gaps: [] };
    const test = this.growthOf(arm).addTo(leaks.find((one) => one.arm === arm) ?? untested);
    const ofHeap =
      test.inLongRun?.includes("heap") || test.found.length > 0 ? [] : [explainUnjudgedHeap(isBridged(lock))];
    const ofAll = test.inLongRun?.length ? ofHeap : [`real processes, which need ${MIN_READINGS + 1} rounds`];
    return { ...test, callsPerMinute, gaps: [...test.gaps, ...ofAll, ...listResetGaps(this.plan)] };
  }
}

const explainUnjudgedHeap = (isInOtherLanguage: boolean): string =>
  isInOtherLanguage
    ? "memory, because the lock is not in JavaScript"
    : `memory, which needs ${MIN_READINGS} rounds after each worker process has made 1,100 calls`;
