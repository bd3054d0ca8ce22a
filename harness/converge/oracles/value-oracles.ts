import { ABSENT } from "../../contracts/crdt-adapter.ts";
import type { Cell } from "../schedule/key-pool.ts";
import { same, show } from "../values.ts";
import type { World } from "../world/world.ts";
import type { KnownOperation, Mismatch, ValueOracle } from "./oracle.ts";

/**
 * Fails the schedule because of a wrong value, classified by the first matching entry of VALUE_ORACLES.
 * @param expected the allowed values
 * @param repeated whether a list or set contains a duplicate
 */
export function mismatch(
  world: World,
  region: number,
  cell: Cell,
  shown: unknown,
  expected: readonly unknown[],
  { repeated = false } = {},
): false {
  if (world.checks.isHypothetical) return false;
  const facts: Mismatch = {
    shown,
    expected,
    repeated,
    type: cell.group.field.type,
    known: knownOperations(world, region, cell),
  };
  const oracle = VALUE_ORACLES.find((candidate) => candidate.explains(facts))!;
  const { label, field } = cell.group;
  if (field.type === "set" && typeof shown === "boolean") {
    const has = (present: boolean) => `${label} ${present ? "has" : "does not have"} ${show(cell.element)}`;
    world.fail(oracle.name, region, has(expected[0] === true), has(shown), field.name);
    return false;
  }
  const order = field.type === "list" ? " in any one order" : "";
  const right = [...new Set(expected.map(show))].join(" or ");
  world.fail(oracle.name, region, `${label} is ${right}${order}`, show(shown), field.name);
  return false;
}

function knownOperations({ truth, operationLog }: World, region: number, cell: Cell): KnownOperation[] {
  const { written } = operationLog;
  const known: KnownOperation[] = [];
  for (let operation = 0; operation < truth.count; operation++) {
    if (truth.cell[operation] !== cell.index || !truth.knows(region, operation)) continue;
    const removal = truth.isRemoval(operation, cell.index);
    known.push({
      value: written[operation],
      amount: truth.amount[operation]!,
      removal,
      live: !truth.isDominated(region, operation),
    });
  }
  return known;
}

const doubleCount: ValueOracle = {
  name: "DOUBLE-COUNT",
  title: "a sum is wrong, or an item appears twice",
  tier: "step",
  summary:
    "An item appears twice, or a sum suggests that an amount was counted twice. A lost decrement can look like a doubled increment",
  explains(mismatch) {
    if (mismatch.repeated) return true;
    return (mismatch.type === "counter" || mismatch.type === "bounded-counter") && countsTooMuch(mismatch);
  },
};

function countsTooMuch({ shown, expected, known }: Mismatch): boolean {
  const difference = Number(shown) - Number(expected[0]);
  if (!Number.isFinite(difference)) return false;
  const deltas = known.filter(({ live, removal }) => live && !removal).map(({ amount }) => amount);
  const isGreater = Math.abs(Number(shown)) > Math.abs(Number(expected[0]));
  const [twice, lost] = [fewestWithSum(difference, deltas), fewestWithSum(-difference, deltas)];
  // Prefer the explanation that involves fewer increments: one counted twice is more likely than two lost.
  if (twice !== lost) return twice < lost;
  if (twice < Number.POSITIVE_INFINITY) return isGreater;
  // A counter that is off by a multiple of 2^32 has overflowed. Report that as a lost update, and not as a double
  // count.
  return difference % 2 ** 32 !== 0 && isGreater;
}

const resurrected: ValueOracle = {
  name: "RESURRECTED",
  title: "a replica shows an element that was removed or never added",
  tier: "step",
  summary: "An element is present although it was never added, or the replica has received its removal",
  explains({ type, shown, expected, known }) {
    if (type === "set") return shown === true;
    if (type === "list") {
      const items: readonly unknown[] = Array.isArray(shown) || typeof shown === "string" ? [...shown] : [];
      return known.some(({ removal, live, value }) => !removal && !live && items.some((item) => same(item, value)));
    }
    return (
      (type === "register" || type === "map") &&
      shown !== ABSENT &&
      expected.every((value) => value === ABSENT) &&
      known.length > 0
    );
  },
};

const addLost: ValueOracle = {
  name: "ADD-LOST",
  title: "something that was added is missing",
  tier: "step",
  summary: "A set element is missing although the replica received its addition, and no causally later removal",
  explains: ({ type, shown }) => type === "set" && shown === false,
};

const causality: ValueOracle = {
  name: "CAUSALITY",
  title: "an older write overrides a newer one",
  tier: "step",
  summary: "An older write overrides a causally later write",
  explains: ({ type, shown, expected, known }) =>
    (type === "register" || type === "map") &&
    shown !== ABSENT &&
    known.some(({ live, value }) => !live && (same(value, shown) || isSurplus(value, shown, expected[0]))),
};

/** Whether a multi-value register contains `value` although the reference model does not. */
function isSurplus(value: unknown, shown: unknown, expected: unknown): boolean {
  if (!Array.isArray(shown) || !Array.isArray(expected)) return false;
  return shown.some((each) => same(each, value)) && !expected.some((each) => same(each, value));
}

const lostUpdate: ValueOracle = {
  name: "LOST-UPDATE",
  title: "an update was lost",
  tier: "step",
  summary: "An operation that the replica received has no effect, and no other operation supersedes it",
  explains: () => true,
};

/**
 * Returns the size of the smallest subset of `deltas` that sums to `difference`, or Infinity if none is found. Only the
 * first 20 deltas are tried, to bound the cost.
 */
function fewestWithSum(difference: number, deltas: readonly number[]): number {
  const fewest = new Map([[0, 0]]);
  for (const delta of deltas.slice(0, 20)) {
    for (const [sum, count] of [...fewest]) {
      fewest.set(sum + delta, Math.min(count + 1, fewest.get(sum + delta) ?? Number.POSITIVE_INFINITY));
    }
    if (fewest.size > 1 << 10) break;
  }
  return fewest.get(difference) ?? Number.POSITIVE_INFINITY;
}

/**
 * The value oracles, in the order in which they run. The first oracle that explains a wrong value names the failure.
 */
export const VALUE_ORACLES: readonly ValueOracle[] = [doubleCount, resurrected, addLost, causality, lostUpdate];
