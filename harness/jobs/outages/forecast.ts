// Orders the fault tests of a real run and estimates their duration, for the progress line and to warn about a long
// run.
import { formatMilliseconds } from "../../core/words.ts";
import type { RoundSpec } from "./real-testbed.ts";
import type { PlannedTrial } from "./steps.ts";

const WORKER_STARTUP_MS = 2_000;
/**
 * Testing one fault runs the producer (`--start`) up to four times: before the fault, during it, and twice to check
 * recovery.
 */
const PRODUCER_RUNS_PER_FAULT_TEST = 4;
/** The user is warned if the estimated durations of all fault tests add up to more than this. */
const LONG_RUN_WARNING_MS = 600_000;
/** Once a long run has found a violation and has taken this long, its remaining faults are skipped. */
const FAILED_RUN_TIME_LIMIT_MS = 210_000;
/**
 * When a failed run that was expected to be short stops starting trials. Rerunning each trial with a stuck job could
 * otherwise take an hour.
 */
const FAILED_SHORT_RUN_TIME_LIMIT_MS = 1_200_000;

/**
 * The limit for a cron job that is on a fake clock, or was stopped by a key without a TTL. Such a key fails most trials
 * in the same way.
 */
const FAILED_CRON_RUN_TIME_LIMIT_MS = 90_000;

export function isFailedRunOverdue(elapsedMs: number, wasExpectedLong: boolean, hasCronLimit = false): boolean {
  if (hasCronLimit) return elapsedMs > FAILED_CRON_RUN_TIME_LIMIT_MS;
  return elapsedMs > (wasExpectedLong ? FAILED_RUN_TIME_LIMIT_MS : FAILED_SHORT_RUN_TIME_LIMIT_MS);
}

/** The faults that find the most bugs, and therefore run first. */
const FAULTS_TO_TEST_FIRST = ["worker-kill", "worker-stop", "worker-terminate", "refuse"];

/**
 * Sorts fault tests so that those that find the most bugs come first. When run in parallel, the longest come next, so
 * that none runs alone at the end.
 */
export function orderRounds(rounds: readonly PlannedTrial[], lanes: number): PlannedTrial[] {
  const rank = ({ fault }: PlannedTrial) => [...FAULTS_TO_TEST_FIRST, fault].indexOf(fault);
  return rounds.toSorted((a, b) => rank(a) - rank(b) || (lanes > 1 ? b.lastsMs - a.lastsMs : 0));
}

interface DurationEstimateInputs {
  lanes: number;
  /** How long the `--start` command takes to add a batch. */
  batchMs: number;
}

/**
 * Estimates the remaining time for these rounds, given how many run in parallel. Infinite once a round has taken twice
 * its estimate.
 * @param rounds `beganMs` is a `performance.now()` time, and absent if the round has not begun
 */
export function estimateRemainingMs(
  rounds: readonly { step: RoundSpec; beganMs?: number }[],
  { lanes, batchMs }: DurationEstimateInputs,
): number {
  const nowMs = performance.now();
  const busyMs = Array.from({ length: lanes }, () => 0);
  for (const { step, beganMs = nowMs } of rounds) {
    const roundMs = step.lastsMs + PRODUCER_RUNS_PER_FAULT_TEST * batchMs;
    if (nowMs - beganMs > 2 * (WORKER_STARTUP_MS + roundMs)) return Number.POSITIVE_INFINITY;
    busyMs[busyMs.indexOf(Math.min(...busyMs))]! += WORKER_STARTUP_MS + Math.max(0, roundMs - (nowMs - beganMs));
  }
  return Math.max(...busyMs);
}

/**
 * Warns how long the rounds will take, and says how to shorten them. Returns undefined for a short run or a single
 * round.
 */
export function describeLongRun(steps: readonly RoundSpec[], pace: DurationEstimateInputs): string | undefined {
  const { batchMs } = pace;
  const rounds = steps.map((step) => ({ step }));
  if (steps.length <= 1 || estimateRemainingMs(rounds, { ...pace, lanes: 1 }) <= LONG_RUN_WARNING_MS) return undefined;
  const totalMs = estimateRemainingMs(rounds, pace);
  if (totalMs <= FAILED_RUN_TIME_LIMIT_MS) return undefined;
  const isBatchSlow = PRODUCER_RUNS_PER_FAULT_TEST * batchMs > 10 * WORKER_STARTUP_MS;
  const cause = isBatchSlow
    ? `, because --start takes ${formatMilliseconds(batchMs)}, and each trial runs it up to four times`
    : "";
  const smaller = isBatchSlow ? "make --start add fewer jobs, or one job with {id}, or " : "";
  return (
    `This run will take about ${Math.round(totalMs / 60_000)} minutes${cause}. To shorten it, ${smaller}select fewer faults with --only-faults. ` +
    `If the run has found a violation, it starts no new trials after ${formatMilliseconds(FAILED_RUN_TIME_LIMIT_MS)}.`
  );
}
