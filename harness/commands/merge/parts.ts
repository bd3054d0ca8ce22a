import { UsageError } from "../../core/errors.ts";
import { readTextFile } from "../../core/text-file.ts";
import type { Result } from "../../results/result-schema.ts";
import { assertSameRun, checkAndSortShards, formatShard, type MergedShard, type Shard } from "../../results/shards.ts";

/** A result to merge, and the folder that it was read from. */
export interface MergeInput<Kind extends Result["kind"] = Result["kind"]> {
  /** The folder's path as shown in messages. */
  source: string;
  /** The absolute path of the run folder. */
  folder: string;
  result: Extract<Result, { kind: Kind }>;
}

/** The result of one `--shard` of a run. */
export interface ShardResult {
  source: string;
  shard: Shard;
  result: Result;
}

/**
 * Checks that the shards form one complete run, and sorts them.
 * @param whole returns the values that must be equal in all shards
 * @throws UsageError if shards are missing or come from different runs
 */
export function validateShards<Read extends ShardResult>(
  read: readonly Read[],
  whole: (part: Read) => Readonly<Record<string, unknown>>,
): Read[] {
  assertSameRun(read, whole);
  assertSameRun(read, ({ result: { tool } }) => ({ "the version of holdfast": tool.version, commit: tool.commit }));
  return checkAndSortShards(read);
}

/** The time span from the earliest shard's start to the latest shard's end. */
export function timeSpanOfShards(parts: readonly ShardResult[]): { startedAt: Date; durationMs: number } {
  const times = parts.map(({ result }) => Date.parse(result.startedAt));
  const startedMs = Math.min(...times);
  const endedMs = Math.max(...parts.map(({ result }, index) => times[index]! + result.durationMs));
  return { startedAt: new Date(startedMs), durationMs: endedMs - startedMs };
}

export function summarizeShard({
  shard,
  result: { id, startedAt, durationMs, environment },
}: ShardResult): MergedShard {
  const { cpu, cores } = environment;
  return { shard: formatShard(shard), id, startedAt, durationMs, cpu, cores };
}

export const notAShardError = (source: string, what: string): UsageError =>
  new UsageError(
    `${source} is a complete ${what}, not a shard, so it cannot be merged. Create shards with --shard 1/n to n/n.`,
    { code: "BAD_SHARDS" },
  );

export function readShardFile(file: string): string {
  try {
    return readTextFile(file);
  } catch {
    throw new UsageError(`${file} is missing: merging needs the whole folder of each run.`, { code: "NO_FILE" });
  }
}
