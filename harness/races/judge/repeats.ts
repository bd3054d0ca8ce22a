// Finds duplicates among generated values such as invoice numbers. Their values vary between runs, but their uniqueness
// can still be checked.
import type { Outcome } from "../../service/data/outcome.ts";
import { type FieldMasks, formatRowCells, isTableIgnored, type RowDiff } from "./compare.ts";
import { collectValuesByField, findDuplicateTokens, parseTimestampMs } from "./noise.ts";

/**
 * Finds fields in which two concurrent requests stored the same value, although the sequential runs (`peers`, oldest
 * first) always store different ones.
 */
export function findDuplicatedUniqueValues(seen: Outcome, peers: readonly Outcome[], masks: FieldMasks): RowDiff[] {
  // A token derived from the current second, such as a JWT, may repeat without a race. So check tokens only if a
  // sequential run also fitted within one second.
  const texts = peers.some(ranWithinOneClockSecond) ? findDuplicateTokens(seen, peers, masks.noise) : [];
  return [...texts, ...findDuplicateCounterValues(seen, peers, masks)].flatMap((field) => {
    const [table, rows] = Object.entries(seen.tables).find(([name]) => field.startsWith(`${name}.`)) ?? [];
    if (!table || rows?.source !== "rows" || isTableIgnored(table, rows, masks)) return [];
    if (masks.ignored.some((entry) => `${field}.`.startsWith(`${entry}.`))) return [];
    return ["(a new value each time)", "(one value twice)"].map((text, index): RowDiff => {
      const cells = { [field.slice(table.length + 1)]: text };
      return { table, source: "rows", cells, text: formatRowCells(cells), isExtra: index === 1 };
    });
  });
}

const ranWithinOneClockSecond = ({ clock, tookMs }: Outcome): boolean => tookMs <= clock.untilMs % 1_000;

/**
 * Finds counters, such as invoice numbers, that issued a value twice. Only fields that strictly increase in sequential
 * runs qualify, as random numbers may collide.
 */
function findDuplicateCounterValues(seen: Outcome, peers: readonly Outcome[], { noise }: FieldMasks): string[] {
  const repeated = [...collectValuesByField(seen)].filter(
    ([field, values]) => noise.has(field) && hasDuplicate(listSortedIntegers(values)),
  );
  const ofPeers = repeated.length > 0 && peers.length > 1 ? peers.map((peer) => collectValuesByField(peer)) : [];
  return repeated.flatMap(([field]) => {
    const runs = ofPeers.map((values) => listSortedIntegers(values.get(field)));
    const rises = runs.flat().every((count, index, all) => index === 0 || count > all[index - 1]!);
    return runs.length > 0 && runs.every((counts) => counts.length > 1) && rises ? field : [];
  });
}

const listSortedIntegers = (values: readonly unknown[] = []): number[] =>
  values
    .filter((value): value is number => Number.isInteger(value) && parseTimestampMs(value) === undefined)
    .sort((a, b) => a - b);

const hasDuplicate = (values: readonly unknown[]): boolean => new Set(values).size < values.length;
