// An id or a number differs from run to run, so it is not compared. But whether two rows share one is a fact of each run.
import type { Outcome } from "../outcome.ts";
import { type Difference, isIgnored, joinCells, type Masks } from "./compare.ts";
import { findRepeatedNoise, listValues, readTimeMs } from "./noise.ts";

/**
 * The fields in which two overlapping requests have stored one value twice, although it is new each time in a serial run.
 * @param peers the references of one order, the oldest first
 */
export function findDuplicatedUniqueValues(seen: Outcome, peers: readonly Outcome[], masks: Masks): Difference[] {
  // A text that is made from the second, as a signed token is, comes twice only in a serial run that fits into one second.
  const texts = peers.some(isWithinOneSecond) ? findRepeatedNoise(seen, peers, masks.noise) : [];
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

/** A random number may come twice by chance. A counter, such as a sequence, rises through all serial runs, and never repeats. */
function findRepeatedCounters(seen: Outcome, peers: readonly Outcome[], { noise }: Masks): string[] {
  const repeated = [...listValues(seen)].filter(([field, values]) => noise.has(field) && hasRepeat(readCounts(values)));
  const ofPeers = repeated.length > 0 && peers.length > 1 ? peers.map((peer) => listValues(peer)) : [];
  return repeated.flatMap(([field]) => {
    const runs = ofPeers.map((values) => readCounts(values.get(field)));
    const rises = runs.flat().every((count, index, all) => index === 0 || count > all[index - 1]!);
    return runs.length > 0 && runs.every((counts) => counts.length > 1) && rises ? field : [];
  });
}

const readCounts = (values: readonly unknown[] = []): number[] =>
  values
    .filter((value): value is number => Number.isInteger(value) && readTimeMs(value) === undefined)
    .sort((a, b) => a - b);

const hasRepeat = (values: readonly unknown[]): boolean => new Set(values).size < values.length;
