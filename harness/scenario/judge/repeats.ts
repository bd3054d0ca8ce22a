// Finds duplicates among generated values such as invoice numbers. Their values vary between runs, but their uniqueness can still be checked.
import type { Outcome } from "../outcome.ts";
import { type Difference, type FieldMasks, isIgnored, joinCells } from "./compare.ts";
import { findDuplicateTokens, listValues, readTimeMs } from "./noise.ts";

/**
 * Finds fields in which two concurrent requests stored the same value, although sequential requests always store different ones.
 * @param peers the baselines of one order, oldest first
 */
export function findDuplicatedUniqueValues(seen: Outcome, peers: readonly Outcome[], masks: FieldMasks): Difference[] {
  // Values derived from the current second (such as JWTs) repeat legitimately. Only a baseline that ran within one second can rule that out.
  const texts = peers.some(isWithinOneSecond) ? findDuplicateTokens(seen, peers, masks.noise) : [];
  return [...texts, ...findRepeatedCounters(seen, peers, masks)].flatMap((field) => {
    const [table, rows] = Object.entries(seen.tables).find(([name]) => field.startsWith(`${name}.`)) ?? [];
    if (!table || rows?.source !== "rows" || isIgnored(table, rows, masks)) return [];
    if (masks.ignored.some((entry) => `${field}.`.startsWith(`${entry}.`))) return [];
    return ["(a new value each time)", "(one value twice)"].map((text, index): Difference => {
      const cells = { [field.slice(table.length + 1)]: text };
      return { table, source: "rows", cells, text: joinCells(cells), isExtra: index === 1 };
    });
  });
}

const isWithinOneSecond = ({ clock, tookMs }: Outcome): boolean => tookMs <= clock.untilMs % 1_000;

/** Finds duplicated counter values. A field counts as a counter if it strictly increases across all baselines; random numbers may collide by chance. */
function findRepeatedCounters(seen: Outcome, peers: readonly Outcome[], { noise }: FieldMasks): string[] {
  const repeated = [...listValues(seen)].filter(
    ([field, values]) => noise.has(field) && hasDuplicate(listSortedIntegers(values)),
  );
  const ofPeers = repeated.length > 0 && peers.length > 1 ? peers.map((peer) => listValues(peer)) : [];
  return repeated.flatMap(([field]) => {
    const runs = ofPeers.map((values) => listSortedIntegers(values.get(field)));
    const rises = runs.flat().every((count, index, all) => index === 0 || count > all[index - 1]!);
    return runs.length > 0 && runs.every((counts) => counts.length > 1) && rises ? field : [];
  });
}

const listSortedIntegers = (values: readonly unknown[] = []): number[] =>
  values
    .filter((value): value is number => Number.isInteger(value) && readTimeMs(value) === undefined)
    .sort((a, b) => a - b);

const hasDuplicate = (values: readonly unknown[]): boolean => new Set(values).size < values.length;
