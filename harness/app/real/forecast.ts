// How long a real run will take: for its progress line, and to warn of a long one.
import { duration } from "../../core/words.ts";
import type { Step } from "./stage.ts";

/** About how long new workers take to start. */
const START_MS = 2_000;
/** A trial adds a batch before its fault, with it, as its probe, and to confirm the probe. */
const BATCHES_PER_TRIAL = 4;
/** A run that will take longer says so, and begins with the trials that most often fail. */
const LONG_RUN_MS = 600_000;
/** If such a run has a violation after this time, it starts no further trial. */
export const FAILED_RUN_MS = 210_000;

/** @param batchMs how long the command of `--start` takes to add a batch */
function estimateMs(steps: readonly Step[], batchMs: number): number {
  const overheadMs = START_MS + BATCHES_PER_TRIAL * batchMs;
  return steps.reduce((totalMs, { lastsMs }) => totalMs + lastsMs + overheadMs, 0);
}

/**
 * Call it when the first of these steps begins. Returns a function that says when the last will probably end, by `performance.now()`.
 * A step that is overdue moves the end.
 */
export function forecastEnd(steps: readonly Step[], batchMs: number): () => number {
  const stepEndsAtMs = performance.now() + estimateMs(steps.slice(0, 1), batchMs);
  const laterMs = estimateMs(steps.slice(1), batchMs);
  return () => Math.max(stepEndsAtMs, performance.now() + START_MS) + laterMs;
}

/** Says how long these steps will take, and how to shorten that. Undefined: they are not long, or there is only one. */
export function describeLongRun(steps: readonly Step[], batchMs: number): string | undefined {
  const totalMs = estimateMs(steps, batchMs);
  if (steps.length <= 1 || totalMs <= LONG_RUN_MS) return undefined;
  const isOfBatch = BATCHES_PER_TRIAL * batchMs > 10 * START_MS;
  const cause = isOfBatch
    ? `, because --start takes ${duration(batchMs * 1e6)}, and each trial runs it up to four times`
    : "";
  const smaller = isOfBatch ? "let --start add fewer jobs, or one job with {id}, or " : "";
  return (
    `This run will take about ${Math.round(totalMs / 60_000)} minutes${cause}. To shorten it, ${smaller}choose trials with --only-faults. ` +
    `If it finds a violation, it starts no trial after the first ${duration(FAILED_RUN_MS * 1e6)}.`
  );
}
