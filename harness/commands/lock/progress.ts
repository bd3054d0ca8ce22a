import { plural, visible } from "../../../reports/format.ts";
import { armTitle } from "../../../reports/summary/lock.ts";
import { describeDuplicates } from "../../../reports/summary/lock-figures.ts";
import type { ArmRound } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { expectedBenchmarksMs } from "../../lock/benchmark/phase.ts";
import { roundsOfPlan } from "../../lock/judge-trials.ts";
import { roundFactsOf } from "../../lock/result/round-facts.ts";
import type { LockProgress } from "../../lock/run/run.ts";
import { type Turn, turnsInOrder } from "../../lock/run/turns.ts";
import { sum } from "../../statistics/sums.ts";
import type { Progress } from "../terminal.ts";

const EVERY_MS = 500;
/** What a round needs besides its load: to start workers, and to connect. */
const BETWEEN_ROUNDS_MS = 700;

export function showLockProgress(
  plan: LockPlan,
  progress: Progress,
  { hasBenchmarks = false, isConcurrent = false } = {},
  searchEnded?: Promise<void>,
) {
  const benchmarksMs = hasBenchmarks ? expectedBenchmarksMs(plan) : 0;
  const startedMs = performance.now();
  const turns = turnsInOrder(plan, isConcurrent);
  let latest: LockProgress | string = "starting servers and workers";
  let turnStartedMs = startedMs;
  let twice = 0;
  let isSearching = searchEnded !== undefined;
  void Promise.allSettled([searchEnded]).then(() => (isSearching = false));

  async function draw(): Promise<void> {
    const [now, elapsedMs] = [latest, performance.now() - startedMs];
    if (typeof now === "string") {
      progress.update({ phase: now, elapsedMs });
      return;
    }
    const jobs = now.jobsSent();
    const seconds = Math.max(1, (performance.now() - turnStartedMs) / 1_000);
    // Trials, baselines and concurrent rounds overlap.
    const leftMs = sum(
      turns.slice(now.done),
      ({ plan, trial, arm }) =>
        (plan.roundMs + BETWEEN_ROUNDS_MS) / (trial || isConcurrent || arm.role === "control" ? 2 : 1),
    );
    // If the effect log is busy, the last count is shown.
    twice = await now.surplusEffects().catch(() => twice);
    if (now !== latest) return;
    progress.update({
      phase:
        isSearching && now.phase === "end"
          ? "testing faults in virtual time"
          : `${nameOfTurn(plan, now.turn)}: ${now.phase}`,
      done: twice > 0 ? plural(twice, "duplicate") : undefined,
      elapsedMs,
      totalMs: turnStartedMs - startedMs + leftMs + benchmarksMs,
      rate: now.phase === "load" && jobs > 0 ? { perSecond: jobs / seconds, unit: "jobs" } : undefined,
      faults: now.activeFaults(),
    });
  }

  const timer = setInterval(() => void draw(), EVERY_MS);
  void draw();
  return {
    at(next: LockProgress): void {
      if (next.phase === "load") turnStartedMs = performance.now();
      latest = next;
      void draw();
    },
    atBenchmark(name: string, arm: string): void {
      latest = `measuring the ${name} of ${arm}`;
    },
    end(): void {
      clearInterval(timer);
      progress.end();
    },
  };
}

/** `round 2 of 3, no lock`. The rounds are those that the report counts, and trials are counted apart. */
export function nameOfTurn(
  { rounds, trials = [] }: LockPlan,
  { arm: { name: arm, role, lock }, round: { round }, trial }: Pick<Turn, "arm" | "round" | "trial">,
): string {
  if (rounds.some((one) => one.round === round)) {
    const title = armTitle({ name: arm, role, lock: lock.name });
    // A piece of a sweep has one round of several.
    const of = rounds.length === 1 ? "" : ` of ${rounds.length}`;
    return `round ${round}${of}, ${role === "lock" ? title.name : title.role}`;
  }
  if (trial?.isRepeat) return `repeating the trial ${trial.scenario}, ${arm}`;
  if (trial?.replacesSearch) return `trial ${trial.scenario}, ${arm}`;
  const index = trials.findIndex(({ plan }) => plan.rounds[0]?.round === round);
  if (index < 0) return `replaying a defect found in virtual time, ${arm}`;
  return `trial ${index + 1} of ${trials.length} (${trials[index]!.scenario}), ${arm}`;
}

/** "Duplicate jobs: 49 of 300 (16.3%) without a lock, 0 of 300 with set-nx." */
export function describeDuplicateCounts(plan: LockPlan, armRounds: readonly ArmRound[]): string {
  const baseline = plan.arms.findLast(({ role }) => role === "control");
  const counts = plan.arms
    .filter((arm) => arm.role === "lock" || arm === baseline)
    .map(({ name, role }) => {
      const rounds = roundsOfPlan(armRounds, plan).filter(({ arm }) => arm === name);
      const jobs = rounds.map((round) => roundFactsOf(round, plan).jobs);
      const total = { executed: sum(jobs, (one) => one.executed), duplicated: sum(jobs, (one) => one.duplicated) };
      return `${describeDuplicates(total)} ${role === "lock" ? `with ${visible(name, 40)}` : "without a lock"}`;
    });
  return `Duplicate jobs: ${counts.join(", ")}.`;
}
