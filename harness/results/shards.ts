import { z } from "zod";
import { UsageError } from "../core/errors.ts";

/** One of `count` equal parts of a campaign, a search or a matrix. `index` begins at 0. */
export interface Shard {
  index: number;
  count: number;
}

export const shardSchema = z.object({ index: z.int().nonnegative(), count: z.int().positive() });

/** Describes one of the shards from which a result was merged. */
export const mergedShardSchema = z.object({
  /** The shard's position, such as `2/5`. */
  shard: z.string(),
  /** The id of the shard's result, or of the agent that ran the shard. */
  id: z.string(),
  startedAt: z.iso.datetime().optional(),
  durationMs: z.number(),
  /** The machine: its processor and its number of cores. */
  cpu: z.string(),
  cores: z.int(),
  /** How many agents started this shard, including those that died. Absent if the run used no agents. */
  attempts: z.int().optional(),
});

export type MergedShard = z.infer<typeof mergedShardSchema>;

/** Formats a shard as `--shard` takes it: `2/5` for the second of five. */
export const formatShard = ({ index, count }: Shard): string => `${index + 1}/${count}`;

/**
 * Checks that the set of shards is complete, and sorts it by index.
 * @throws UsageError if a shard is missing or duplicated, or if the shard counts differ
 */
export function checkAndSortShards<Part extends { shard: Shard; source: string }>(parts: readonly Part[]): Part[] {
  const [first] = parts;
  if (!first) throw new UsageError("There is nothing to merge: name the folders of the shards.", { code: "NO_RUN" });
  const { count } = first.shard;
  const byIndex = new Map<number, Part>();
  for (const part of parts) {
    if (part.shard.count !== count) {
      throw bad(
        `${first.source} is shard ${formatShard(first.shard)} and ${part.source} is shard ${formatShard(part.shard)}. The number of shards must be the same.`,
      );
    }
    const twin = byIndex.get(part.shard.index);
    if (twin) {
      throw bad(
        `Shard ${formatShard(part.shard)} is given twice: ${twin.source} and ${part.source}. Remove one of them.`,
      );
    }
    byIndex.set(part.shard.index, part);
  }
  const indices = Array.from({ length: count }, (_, index) => index);
  const missing = indices.filter((index) => !byIndex.has(index)).map((index) => formatShard({ index, count }));
  if (missing.length > 0) {
    const shown = missing.slice(0, 8).join(", ") + (missing.length > 8 ? ` and ${missing.length - 8} more` : "");
    throw bad(
      `${missing.length === 1 ? `Shard ${shown} is` : `Shards ${shown} are`} missing. Run ${missing.length === 1 ? "it" : "them"}, and merge again.`,
    );
  }
  return indices.flatMap((index) => byIndex.get(index) ?? []);
}

/**
 * Checks that all shards come from the same run.
 * @param whole returns the values that must be the same in all shards
 * @throws UsageError that names the first difference
 */
export function assertSameRun<Part extends { source: string }>(
  parts: readonly Part[],
  whole: (part: Part) => Readonly<Record<string, unknown>>,
): void {
  const [first, ...rest] = parts;
  if (!first) return;
  const wanted = whole(first);
  for (const part of rest) {
    const found = whole(part);
    const key = [...new Set([...Object.keys(wanted), ...Object.keys(found)])].find(
      (name) => JSON.stringify(wanted[name]) !== JSON.stringify(found[name]),
    );
    if (key === undefined) continue;
    throw bad(
      `${first.source} and ${part.source} are not shards of the same run: ${key} is ${shown(wanted[key])} in the first and ${shown(found[key])} in the second.`,
    );
  }
}

function shown(value: unknown): string {
  const text = JSON.stringify(value) ?? "not given";
  return text.length > 200 ? `${text.slice(0, 200)}...` : text;
}

const bad = (message: string) => new UsageError(message, { code: "BAD_SHARDS" });
