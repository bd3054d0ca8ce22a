import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "./sorted-map.ts";

/**
 * A counter that every region may increment and decrement. Each region writes only its own entries, which are sums that
 * only grow. The greater of two entries is therefore the later one, and a duplicate message counts once. The counter
 * can go below zero: if two regions both sell the last item, it ends at -1. `bounded-counter.ts` prevents that.
 * Source: Shapiro et al. 2011 (RR-7506), 3.1.3.
 */
export interface PnCounter {
  /** The sum of each region's increments. */
  readonly p: SortedMap<number>;
  /** The sum of each region's decrements, as a positive number. */
  readonly n: SortedMap<number>;
}

const ZERO: PnCounter = { p: emptyMap(), n: emptyMap() };

export function emptyCounter(): PnCounter {
  return ZERO;
}

/**
 * Adds `delta`, a positive or negative integer, to a region's entry in the counter.
 * @throws TypeError if `delta` is not an integer, or if the region's sum would no longer be a safe integer
 */
export function addToCounter(counter: PnCounter, region: string, delta: number): PnCounter {
  assertInteger(delta);
  if (delta === 0) return counter;
  if (delta > 0) return { p: grow(counter.p, region, delta), n: counter.n };
  return { p: counter.p, n: grow(counter.n, region, -delta) };
}

export function counterValue({ p, n }: PnCounter): number {
  return sum(p.values) - sum(n.values);
}

export function mergeCounters(a: PnCounter, b: PnCounter): PnCounter {
  if (a === b) return a;
  const p = mergeMaps(a.p, b.p, Math.max);
  const n = mergeMaps(a.n, b.n, Math.max);
  if (p === a.p && n === a.n) return a;
  return p === b.p && n === b.n ? b : { p, n };
}

export function assertInteger(delta: number): void {
  if (!Number.isSafeInteger(delta)) throw new TypeError(`A counter increment must be an integer, but got ${delta}.`);
}

function grow(slots: SortedMap<number>, region: string, by: number): SortedMap<number> {
  const grown = (mapGet(slots, region) ?? 0) + by;
  assertInteger(grown);
  return mapWith(slots, region, grown);
}

function sum(values: readonly number[]): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}

export const pnCounterType: PureType<PnCounter> = {
  name: "pn-counter",
  fields: [{ name: "count", type: "counter" }],
  initial: emptyCounter,
  apply: (counter, { amount }, { id }) => addToCounter(counter, id, amount),
  message: (counter) => counter,
  receive: mergeCounters,
  show: (counter) => ({ count: counterValue(counter) }),
};

export const createAdapter = () => pureAdapter(pnCounterType);
