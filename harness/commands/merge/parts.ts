import { UsageError } from "../../core/errors.ts";
import { readTextFile } from "../../core/text-file.ts";
import type { Result } from "../../results/result-schema.ts";
import { completeShards, type MergedShard, refuseDifferent, type Shard, shardText } from "../../results/shards.ts";

/** A result to merge, and its place. */
export interface MergeInput<Kind extends Result["kind"] = Result["kind"]> {
  /** Its name in messages. */
  source: string;
  /** The absolute path of the run folder. */
  folder: string;
  result: Extract<Result, { kind: Kind }>;
}

/** A part of a run that was made with --shard. */
export interface Part {
  source: string;
  shard: Shard;
  result: Result;
}

/**
 * The parts in their order.
 * @param whole returns the values that must be the same in all parts
 * @throws UsageError if the parts do not belong together, or are not complete
 */
export function partsOfOne<Read extends Part>(
  read: readonly Read[],
  whole: (part: Read) => Readonly<Record<string, unknown>>,
): Read[] {
  refuseDifferent(read, whole);
  refuseDifferent(read, ({ result: { tool } }) => ({ "the version of holdfast": tool.version, commit: tool.commit }));
  return completeShards(read);
}

/** From the start of the first part to the end of the last one. */
export function spanOf(parts: readonly Part[]): { startedAt: Date; durationMs: number } {
  const times = parts.map(({ result }) => Date.parse(result.startedAt));
  const startedMs = Math.min(...times);
  const endedMs = Math.max(...parts.map(({ result }, index) => times[index]! + result.durationMs));
  return { startedAt: new Date(startedMs), durationMs: endedMs - startedMs };
}

export function mergedShard({ shard, result: { id, startedAt, durationMs, environment } }: Part): MergedShard {
  const { cpu, cores } = environment;
  return { shard: shardText(shard), id, startedAt, durationMs, cpu, cores };
}

export const isWhole = (source: string, what: string): UsageError =>
  new UsageError(
    `${source} is a complete ${what}, not a shard, so it cannot be merged. Create shards with --shard 1/n to n/n.`,
    { code: "BAD_SHARDS" },
  );

export function readText(file: string): string {
  try {
    return readTextFile(file);
  } catch {
    throw new UsageError(`${file} is missing: merging needs the whole folder of each run.`, { code: "NO_FILE" });
  }
}
