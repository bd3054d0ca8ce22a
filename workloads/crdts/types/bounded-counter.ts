import { assertInteger } from "./pn-counter.ts";
import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "./sorted-map.ts";

/**
 * A counter that never goes below zero, without coordinating each write. It can count stock that must not be oversold.
 * Each unit is part of one region's quota, and only that region may consume it. Regions can transfer quota to each
 * other. Nobody can use the units of a transfer until the receiver has merged it.
 * Sources: P. O'Neil: The Escrow Transactional Method (ACM TODS, 1986); V. Balegas et al.: Extending Eventually
 * Consistent Cloud Databases for Enforcing Numeric Invariants (SRDS 2015), figure 2.
 */
export interface BoundedCounter {
  /**
   * The total units transferred, by sender and then by receiver. `granted[r][r]` holds the units that region r added
   * itself.
   */
  readonly granted: SortedMap<SortedMap<number>>;
  /** The total number of units that each region has consumed. */
  readonly used: SortedMap<number>;
}

const EMPTY: BoundedCounter = { granted: emptyMap(), used: emptyMap() };

export function emptyBoundedCounter(): BoundedCounter {
  return EMPTY;
}

/** Thrown when a region tries to consume or transfer more than its quota ("rights") of a bounded counter. */
export class InsufficientRightsError extends Error {
  readonly code = "INSUFFICIENT_RIGHTS";

  constructor(region: string, wanted: number, held: number) {
    super(`${region} has a quota of ${held}, but needs ${wanted}. It can ask another region to transfer quota.`);
    this.name = "InsufficientRightsError";
  }
}

/** Adds `amount` new units, which belong to `region`. */
export function increase(counter: BoundedCounter, region: string, amount: number): BoundedCounter {
  assertAmount(amount);
  return grant(counter, region, region, amount);
}

/**
 * Consumes `amount` units of `region`'s quota.
 * @throws InsufficientRightsError if that quota is too small, even if other regions have enough
 */
export function decrease(counter: BoundedCounter, region: string, amount: number): BoundedCounter {
  assertRights(counter, region, amount);
  if (amount === 0) return counter;
  return {
    granted: counter.granted,
    used: mapWith(counter.used, region, (mapGet(counter.used, region) ?? 0) + amount),
  };
}

/**
 * Transfers quota between regions. The sender loses it immediately, and the receiver gains it on merging this state.
 * @throws InsufficientRightsError
 */
export function transferRights(counter: BoundedCounter, from: string, to: string, amount: number): BoundedCounter {
  assertRights(counter, from, amount);
  return from === to ? counter : grant(counter, from, to, amount);
}

/** How many units `region` may use or transfer, according to this state. */
export function rightsOf({ granted, used }: BoundedCounter, region: string): number {
  let rights = -(mapGet(used, region) ?? 0);
  for (let row = 0; row < granted.keys.length; row += 1) {
    const from = granted.keys[row] as string;
    const { keys, values } = granted.values[row] as SortedMap<number>;
    for (let column = 0; column < keys.length; column += 1) {
      const amount = values[column] as number;
      if (keys[column] === region) rights += amount;
      else if (from === region) rights -= amount;
    }
  }
  return rights;
}

export function boundedCounterValue({ granted, used }: BoundedCounter): number {
  let value = 0;
  for (let row = 0; row < granted.keys.length; row += 1) {
    value += mapGet(granted.values[row] as SortedMap<number>, granted.keys[row] as string) ?? 0;
  }
  for (const amount of used.values) value -= amount;
  return value;
}

/**
 * Merges two bounded counters by taking the maximum of each entry. That is correct because each entry has one writer
 * and only grows.
 */
export function mergeBoundedCounters(a: BoundedCounter, b: BoundedCounter): BoundedCounter {
  if (a === b) return a;
  const granted = mergeMaps(a.granted, b.granted, mergeAmounts);
  const used = mergeAmounts(a.used, b.used);
  if (granted === a.granted && used === a.used) return a;
  return granted === b.granted && used === b.used ? b : { granted, used };
}

const mergeAmounts = (a: SortedMap<number>, b: SortedMap<number>) => mergeMaps(a, b, Math.max);

function grant(counter: BoundedCounter, from: string, to: string, amount: number): BoundedCounter {
  if (amount === 0) return counter;
  const row = mapGet(counter.granted, from) ?? emptyMap<number>();
  const grown = (mapGet(row, to) ?? 0) + amount;
  assertInteger(grown);
  return { granted: mapWith(counter.granted, from, mapWith(row, to, grown)), used: counter.used };
}

function assertRights(counter: BoundedCounter, region: string, amount: number): void {
  assertAmount(amount);
  const held = rightsOf(counter, region);
  if (amount > held) throw new InsufficientRightsError(region, amount, held);
}

function assertAmount(amount: number): void {
  assertInteger(amount);
  if (amount < 0) throw new TypeError(`An amount must be at least 0, but got ${amount}.`);
}

const INITIAL = 5;

export const boundedCounterType: PureType<BoundedCounter> = {
  name: "bounded-counter",
  fields: [{ name: "stock", type: "bounded-counter", initial: INITIAL }],
  initial: ({ regions }) => initialStock(regions),
  apply(counter, { kind, amount, to }, { id }) {
    if (kind === "increment") return increase(counter, id, amount);
    if (amount > rightsOf(counter, id)) return "INSUFFICIENT_RIGHTS";
    return kind === "decrement" ? decrease(counter, id, amount) : transferRights(counter, id, to, amount);
  },
  message: (counter) => counter,
  receive: mergeBoundedCounters,
  show: (counter) => ({ stock: boundedCounterValue(counter) }),
  rights: (counter, _key, { id }) => rightsOf(counter, id),
};

/**
 * Distributes a bounded counter's initial units among the regions, round-robin. Every replica starts from this same
 * state.
 */
function initialStock(regions: readonly string[]): BoundedCounter {
  let counter = emptyBoundedCounter();
  for (let unit = 0; unit < INITIAL; unit += 1) {
    counter = increase(counter, regions[unit % regions.length] as string, 1);
  }
  return counter;
}

export const createAdapter = () => pureAdapter(boundedCounterType);
