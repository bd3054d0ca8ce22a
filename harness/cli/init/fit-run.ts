// Shortens a copied run, so that it fits into a job of a workflow.
import { parseDurationMs } from "../../core/config/units.ts";
import type { Result } from "../../results/result-schema.ts";

export const MINUTE_MS = 60_000;

/** The options that set the size of a run. */
const SIZE_FLAGS = ["--duration", "--time", "--schedules"];

/** A command's words, and about how long it takes. */
export interface SizedRun {
  words: readonly string[];
  estimateMs: number;
}

/** A run that was interrupted is estimated from its options. */
export function estimateRun(words: readonly string[], { status, durationMs, config }: Result): SizedRun {
  const { flag, value } = findSize(words) ?? {};
  if (status !== "interrupted" || value === undefined || flag === "--schedules")
    return { words, estimateMs: durationMs };
  const subjects = Math.max(1, [config.lock ?? config.crdt].flat().length);
  // With `--rounds`, each round also runs without a lock. Otherwise only the first few do.
  const baselines = words.includes("--rounds") ? 1 : 0.1;
  return { words, estimateMs: Math.max(durationMs, parseDurationMs(value) * (subjects + baselines)) };
}

/** Reduces the run's size in proportion, so that it takes about `budgetMs`. A run that fits stays as it is. */
export function shortenRun(run: SizedRun, budgetMs: number): SizedRun {
  const size = findSize(run.words);
  if (!size || run.estimateMs <= budgetMs) return run;
  const share = budgetMs / run.estimateMs;
  const scale = (amount: number) => Math.max(1, Math.floor(amount * share));
  const isCount = size.flag === "--schedules";
  const amount = isCount ? Number(size.value) : parseDurationMs(size.value) / MINUTE_MS;
  if (scale(amount) >= amount) return run;
  const words = run.words.map((word, at) => {
    if (run.words[at - 1] === size.flag) return `${scale(amount)}${isCount ? "" : "min"}`;
    return run.words[at - 1] === "--rounds" ? String(scale(Number(word))) : word;
  });
  return { words, estimateMs: (run.estimateMs * scale(amount)) / amount };
}

/** The option that sets the run's size, as in `--duration 2min`. */
export const describeSize = ({ words }: SizedRun): string => Object.values(findSize(words) ?? {}).join(" ");

function findSize(words: readonly string[]): { flag: string; value: string } | undefined {
  const at = words.findIndex((word) => SIZE_FLAGS.includes(word));
  return at < 0 ? undefined : { flag: words[at]!, value: words[at + 1]! };
}
