// The order of the rounds of a real run, and how long they will take: for its progress line, and to warn of a long run.
import { duration } from "../../core/words.ts";
import type { PlannedTrial } from "./steps.ts";
import type { Step } from "./testbed.ts";

/** About how long new workers take to start. */
const START_MS = 2_000;
/** A trial adds a batch before its fault, with it, as its probe, and to confirm the probe. */
const BATCHES_PER_TRIAL = 4;
/** The user is warned if the trials add up to more than this. */
const LONG_RUN_MS = 600_000;
/** After this time, a long run that has found a violation starts no further trial. */
export const FAILED_RUN_MS = 210_000;

/** These find the most bugs, so they come first. */
const LIKELIEST_FIRST = ["worker-kill", "worker-stop", "worker-terminate", "refuse"];

/** With several lanes, the longest of the other rounds come next, so that none of them is left to run alone at the end. */
export function orderRounds(rounds: readonly PlannedTrial[][], lanes: number): PlannedTrial[][] {
  function rank(trials: readonly PlannedTrial[]): number {
    const faults = trials.map(({ fault }) => fault);
    const place = LIKELIEST_FIRST.findIndex((name) => faults.includes(name));
    return place < 0 ? LIKELIEST_FIRST.length : place;
  }
  return rounds.toSorted((a, b) => rank(a) - rank(b) || (lanes > 1 ? b[0]!.lastsMs - a[0]!.lastsMs : 0));
}

interface RunSpeed {
  lanes: number;
  /** How long the `--start` command takes to add a batch. */
  batchMs: number;
}

/**
 * About how long these rounds still take, if each goes to the lane that is free first.
 * @param rounds `beganMs` is by `performance.now()`, and absent if a round has not begun
 */
export function forecastMs(rounds: readonly { step: Step; beganMs?: number }[], { lanes, batchMs }: RunSpeed): number {
  const nowMs = performance.now();
  const busyMs = Array.from({ length: lanes }, () => 0);
  for (const { step, beganMs = nowMs } of rounds) {
    const leftMs = step.lastsMs + BATCHES_PER_TRIAL * batchMs - (nowMs - beganMs);
    busyMs[busyMs.indexOf(Math.min(...busyMs))]! += START_MS + Math.max(0, leftMs);
  }
  return Math.max(...busyMs);
}

/** Says how long these steps will take, and how to shorten that. Undefined if they are not long, or there is only one. */
export function describeLongRun(steps: readonly Step[], pace: RunSpeed): string | undefined {
  const { batchMs } = pace;
  const rounds = steps.map((step) => ({ step }));
  if (steps.length <= 1 || forecastMs(rounds, { ...pace, lanes: 1 }) <= LONG_RUN_MS) return undefined;
  const totalMs = forecastMs(rounds, pace);
  if (totalMs <= FAILED_RUN_MS) return undefined;
  const isBatchSlow = BATCHES_PER_TRIAL * batchMs > 10 * START_MS;
  const cause = isBatchSlow
    ? `, because --start takes ${duration(batchMs * 1e6)}, and each trial runs it up to four times`
    : "";
  const smaller = isBatchSlow ? "let --start add fewer jobs, or one job with {id}, or " : "";
  return (
    `This run will take about ${Math.round(totalMs / 60_000)} minutes${cause}. To shorten it, ${smaller}choose trials with --only-faults. ` +
    `If it finds a violation, it starts no trial after the first ${duration(FAILED_RUN_MS * 1e6)}.`
  );
}
