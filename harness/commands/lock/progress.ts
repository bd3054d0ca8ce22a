import { lockOrBaselineTitle } from "../../../reports/summary/lock.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { expectedBenchmarksMs } from "../../lock/benchmark/phase.ts";
import { JournalFollower } from "../../lock/run/live-figures.ts";
import { orderArmRounds, type PlannedArmRound } from "../../lock/run/planned-rounds.ts";
import type { MetricsServer } from "../../lock/run/prometheus.ts";
import type { LockRunProgress } from "../../lock/run/run.ts";
import { sum } from "../../statistics/sums.ts";
import type { ProgressDisplay, ProgressState } from "../terminal.ts";
import { describeLiveFigures } from "./live-figures.ts";

export const PROGRESS_EVERY_MS = 500;
/** The typical time that a round needs beyond its load, to connect its workers and to drain its queue. */
export const BEYOND_LOAD_MS = 4_000;
/** The typical time to start the servers and the first workers, and to merge the journals. */
const START_MS = 5_000;

export interface LockProgressLine {
  at(progress: LockRunProgress): void;
  atBenchmark(name: string, arm: string): void;
  end(): void;
}

interface ProgressOptions {
  folder: string;
  hasBenchmarks: boolean;
  isConcurrent: boolean;
  metrics?: MetricsServer | undefined;
}

/** Shows the progress line of a lock run. Rounds and trials run concurrently, so it shows the share that has ended. */
export function showLockProgress(
  plan: LockPlan,
  progress: ProgressDisplay,
  { folder, hasBenchmarks, isConcurrent, metrics }: ProgressOptions,
): LockProgressLine {
  const startedMs = performance.now();
  const plannedRounds = orderArmRounds(plan, isConcurrent);
  const concurrentRounds = isConcurrent ? 3 : Math.min(2, plan.arms.length);
  const roundsMs = sum(plannedRounds, (armRound) => armRound.plan.roundMs + BEYOND_LOAD_MS) / concurrentRounds;
  const benchmarksMs = hasBenchmarks ? expectedBenchmarksMs(plan) : 0;
  let totalMs = START_MS + roundsMs + benchmarksMs;
  const rounds = { done: 0, total: plannedRounds.length };
  let benchmark: string | undefined;
  let hasBegun = false;
  const isWarmedUp = plan.load.kind === "max";
  // Rounds without faults are timed, so their journals are read only if the user asked for live metrics.
  const isFollowed = !isPerformanceOnly(plan) || (metrics !== undefined && plan.load.kind !== "max");
  const follower = isFollowed ? new JournalFollower(plan, metrics?.live) : undefined;
  follower?.follow(folder, plan);

  function describeStep(): Pick<ProgressState, "phase" | "done" | "figures"> {
    const isRunning = benchmark === undefined && hasBegun && rounds.done < rounds.total;
    const live = isRunning ? follower?.read() : undefined;
    if (benchmark !== undefined) return { phase: benchmark };
    if (!hasBegun)
      return { phase: isWarmedUp ? "starting and warming up the workers" : "starting servers and workers" };
    if (rounds.done === rounds.total) return { phase: "finishing the checks" };
    return {
      phase: "running workers",
      done: `${Math.floor((100 * rounds.done) / rounds.total)}% done`,
      figures: live && describeLiveFigures(plan, live),
    };
  }

  function draw(): void {
    const elapsedMs = performance.now() - startedMs;
    // If the rounds overrun their estimate, the benchmarks are still to come.
    if (benchmark === undefined && hasBenchmarks) totalMs = Math.max(totalMs, elapsedMs + benchmarksMs);
    progress.update({ ...describeStep(), elapsedMs, totalMs });
  }

  const timer = setInterval(draw, PROGRESS_EVERY_MS);
  draw();
  return {
    at({ phase, total }) {
      hasBegun = true;
      rounds.total = total;
      if (phase !== "end") return;
      rounds.done += 1;
      // The last round's journals are merged before the next regular read.
      if (metrics) follower?.read();
    },
    atBenchmark(name, arm) {
      benchmark = `measuring the ${name} of ${arm}`;
    },
    end() {
      clearInterval(timer);
      progress.end();
    },
  };
}

/**
 * Labels a round for the progress line, such as `round 2 of 3, no lock`. Trials are numbered separately, as in the
 * report.
 */
export function nameOfRound(
  { arms, rounds, trials = [] }: LockPlan,
  { arm: { name: arm, role, lock }, round: { round }, trial }: Pick<PlannedArmRound, "arm" | "round" | "trial">,
): string {
  if (rounds.some((one) => one.round === round)) {
    const title = lockOrBaselineTitle({ name: arm, role, lock: lock.name });
    // Omit "of N" for a single-round plan: `--sweep` gives each round its own plan, so the total is unknown here.
    const of = rounds.length === 1 ? "" : ` of ${rounds.length}`;
    const isBaseline = role === "control" && arms.some(({ name }) => name === arm);
    return `round ${round}${of}, ${isBaseline ? title.role : title.name}`;
  }
  if (trial?.isRepeat) return `repeating the trial ${trial.scenario}, ${arm}`;
  if (trial?.replacesSearch) return `trial ${trial.scenario}, ${arm}`;
  const index = trials.findIndex(({ plan }) => plan.rounds[0]?.round === round);
  if (index < 0) return `replaying a defect found in virtual time, ${arm}`;
  return `trial ${index + 1} of ${trials.length} (${trials[index]!.scenario}), ${arm}`;
}
