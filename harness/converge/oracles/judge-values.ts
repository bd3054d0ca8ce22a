// Checks a replica's value after each step. The reference model says which operations the replica has applied, and each
// field's type and conflict rule determine the values that they allow. value-oracles.ts then classifies any mismatch,
// for example as a lost update.

import { ABSENT } from "../../contracts/crdt-adapter.ts";
import type { Cell, CellGroup, FieldGroups } from "../schedule/key-pool.ts";
import { same, show } from "../values.ts";
import { SITUATION } from "../world/coverage.ts";
import type { Region } from "../world/region.ts";
import { assertSynchronous } from "../world/replica.ts";
import type { World } from "../world/world.ts";
import { judgeList, liveOperations } from "./judge-lists.ts";
import { mismatch } from "./value-oracles.ts";
import { asItems, asPairs, listAncestors, NOTHING, readGroup, readView, unexpectedKey } from "./views.ts";

/**
 * Checks a replica's value against the value that the reference model expects from the operations it has received.
 * Returns false on a failure.
 */
export function judge(world: World, region: Region): boolean {
  const { truth } = world;
  const { index } = region;
  const view = region.replica.value();
  const learnt = truth.changeCount[index]!;
  // Skip the check if an immutable value is the same object as last time, and the replica has received no new operation
  // since.
  const trusting = world.capabilities.immutable && !world.checks.deep;
  if (trusting && view === region.view && learnt === region.judgedAt) return true;
  const before = region.view;
  region.view = assertSynchronous(view, "value", world.adapter);
  region.judgedAt = learnt;
  if (typeof view !== "object" || view === null || view instanceof Map) {
    world.fail("CRASH", index, "value() returns an object with a property per field", `value() returned ${show(view)}`);
    return false;
  }
  if (world.capabilities.partial && !truth.isCertain(index)) {
    region.invalidateChecks();
    return before === undefined || before === view || judgeNothingVanished(world, region, before);
  }
  const { fields } = world.pool;
  for (let at = 0; at < fields.length; at++) {
    const field = fields[at]!;
    const shown = (view as Record<string, unknown>)[field.name];
    const learntHere = truth.fieldChangeCount[index * truth.fields + at]!;
    const isObject = typeof shown === "object" && shown !== null;
    if (trusting && isObject && shown === region.shownFields[at] && learntHere === region.judgedFields[at]) continue;
    region.shownFields[at] = shown;
    region.judgedFields[at] = learntHere;
    if (!judgeField(world, index, field, view, shown)) return false;
  }
  return true;
}

function judgeField(world: World, region: number, field: FieldGroups, view: object, shown: unknown): boolean {
  const { groups, isMap } = field;
  let present = 0;
  for (let place = 0; place < groups.length; place++) {
    const group = groups[place]!;
    const value = readGroup(view, shown, group);
    if (value !== ABSENT) present++;
    if (!isRight(world, region, group, value)) return false;
  }
  return !isMap || (shown instanceof Map && shown.size === present) || judgeMapKeys(world, region, field, shown);
}

/**
 * The VANISHED check, for a replica whose exact value is unspecified because messages are missing: data that was
 * visible must stay visible, unless a received operation removed it.
 */
function judgeNothingVanished(world: World, { index, view }: Region, before: unknown): boolean {
  for (const group of world.pool.groups) {
    const shown = readView(view, group);
    const vanished = vanishedFrom(world, index, group, readView(before, group), shown);
    if (vanished === undefined) continue;
    world.coverage.countSituation(SITUATION.vanished);
    if (group.field.mayVanish) continue;
    const expected = `${group.label} still shows ${show(vanished)}: no received operation removed it`;
    world.fail("VANISHED", index, expected, shown === ABSENT ? "nothing" : show(shown), group.field.name);
    return false;
  }
  return true;
}

function vanishedFrom(world: World, region: number, group: CellGroup, before: unknown, shown: unknown): unknown {
  const { truth } = world;
  const { written } = world.operationLog;
  const { type } = group.field;
  if (type === "register" || type === "map") {
    const isNone = (value: unknown) => value === ABSENT || world.isDefault(group.field, value);
    if (isNone(before) || !isNone(shown)) return undefined;
    const isDeletion = (write: number) => isNone(written[write]) && !truth.isDominated(region, write);
    return truth.mayKnow(region, group.cells[0]!.index, isDeletion) ? undefined : before;
  }
  if (type !== "set" && type !== "list") return undefined;
  const items = asItems(shown) ?? NOTHING;
  return asItems(before)?.find((item) => {
    if (items.some((other) => same(other, item))) return false;
    const cell = type === "list" ? group.cells[0]! : group.cells.find(({ element }) => element === item);
    if (cell === undefined) return false;
    const takesAway = (each: number) =>
      type === "set"
        ? truth.isRemoval(each, cell.index) && !truth.isDominated(region, each)
        : truth.hasDominated(each, (insert) => same(written[insert], item));
    return !truth.mayKnow(region, cell.index, takesAway);
  });
}

function isRight(world: World, region: number, group: CellGroup, shown: unknown): boolean {
  if (world.operationLog.undos > 0 && isUnpredictableAfterUndo(world, group)) return true;
  if (!world.capabilities.hasGaps || world.capabilities.partial) return judgeGroup(world, region, group, shown);
  return judgeWithOpen(world, region, group, shown);
}

function judgeWithOpen(world: World, region: number, group: CellGroup, shown: unknown): boolean {
  world.checks.isHypothetical = true;
  try {
    if (judgeGroup(world, region, group, shown) || isExplainedByUncertainOperations(world, region, group, shown))
      return true;
  } finally {
    world.checks.isHypothetical = false;
  }
  return judgeGroup(world, region, group, shown);
}

/**
 * Whether a field's exact value is unpredictable because it supports undo and several replicas wrote to it. An undo can
 * restore what another replica replaced, so only convergence is checked then.
 */
const isUnpredictableAfterUndo = ({ truth }: World, { field, cells }: CellGroup): boolean =>
  field.undo === true && field.type !== "counter" && cells.some(({ index }) => truth.hasSeveralAuthors(index));

/**
 * The limit on operations whose delivery or effect is uncertain. Beyond it, a value is accepted unchecked, because
 * there are 2^n combinations to try.
 */
const MAX_UNCERTAIN_OPERATIONS = 8;

/**
 * Whether an unexpected value is explained by operations that the replica may or may not have received, because a
 * message can carry more than required. Tries every subset of those operations (see `ReferenceModel`).
 */
function isExplainedByUncertainOperations(world: World, region: number, group: CellGroup, shown: unknown): boolean {
  const { truth } = world;
  const known = truth.openOperations(region, group.cells);
  if (known.length > MAX_UNCERTAIN_OPERATIONS) return true;
  // A counter without resets is a plain sum: no operation can cancel an increment, so no effect is uncertain.
  const isSum = group.field.type === "counter" && group.field.resets !== true;
  const effects = isSum ? [] : truth.openEffects(region, group.cells);
  const count = known.length + effects.length;
  if (count > MAX_UNCERTAIN_OPERATIONS) return true;
  for (let choice = 1; choice < 2 ** count; choice++) {
    const isChosen = (_: number, at: number) => (choice & (1 << at)) !== 0;
    const withoutEffect = effects.filter((operation, at) => isChosen(operation, known.length + at));
    if (judgeGroup(world, truth.suppose(region, known.filter(isChosen), withoutEffect), group, shown)) return true;
  }
  return false;
}

function judgeGroup(world: World, region: number, group: CellGroup, shown: unknown): boolean {
  const cell = group.cells[0]!;
  if (world.capabilities.partial && isSomeUnsure(world, region, group)) return true;
  switch (group.field.type) {
    case "register":
    case "map":
      return judgeRegister(world, region, cell, shown);
    case "set":
      return judgeSet(world, region, group, shown);
    case "counter":
    case "bounded-counter":
      return judgeCounter(world, region, cell, shown);
    case "list":
      return judgeList(world, region, cell, shown);
    case "tree":
      return judgeTree(world, region, cell, shown);
    case "unique":
      return judgeUnique(world, region, cell, shown);
  }
}

function isSomeUnsure({ truth }: World, region: number, { cells }: CellGroup): boolean {
  for (let at = 0; at < cells.length; at++) if (truth.isUnsure(region, cells[at]!.index)) return true;
  return false;
}

function judgeRegister(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const { truth } = world;
  const { written } = world.operationLog;
  const { field } = cell.group;
  const multi = (field.type === "register" || field.type === "map") && field.conflict === "multi-value";
  let found = -1;
  let count = 0;
  let right = false;
  for (let word = 0; word < truth.words; word++) {
    let live = truth.liveWord(region, cell.index, word);
    while (live !== 0) {
      const operation = word * 32 + 31 - Math.clz32(live);
      live ^= 1 << (operation & 31);
      right ||= same(shown, written[operation]);
      if (count++ === 0) found = operation;
    }
  }
  if (count > 1) noteConcurrent(world, region, cell, found);
  if (!right && world.isDefault(field, shown) && mayHaveNoValue(world, region, cell, multi)) return true;
  if (multi) return judgeMultiValue(world, region, cell, shown);
  if (count === 0) return shown === ABSENT || mismatch(world, region, cell, shown, [ABSENT]);
  return right || mismatch(world, region, cell, shown, maximalValues(world, region, cell));
}

function mayHaveNoValue(world: World, region: number, cell: Cell, showsAll: boolean): boolean {
  const values = maximalValues(world, region, cell);
  return values.every((value) => value === ABSENT) || (!showsAll && values.includes(ABSENT));
}

function judgeMultiValue(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const values = maximalValues(world, region, cell);
  // If two concurrent writes have the same value, a multi-value register may list it once or twice.
  const distinct = values.filter((value, at) => values.findIndex((other) => same(other, value)) === at);
  return (
    isAllOf(shown, values) ||
    isAllOf(shown, distinct) ||
    mismatch(world, region, cell, shown, [values.filter((value) => value !== ABSENT)])
  );
}

const maximalValues = (world: World, region: number, cell: Cell): unknown[] =>
  liveOperations(world, region, cell).map((operation) => world.operationLog.written[operation]);

/**
 * Records in the coverage statistics that a register had concurrent writes, and whether their timestamps tied.
 * @param first one of the concurrent writes
 */
function noteConcurrent({ truth, coverage }: World, region: number, cell: Cell, first: number): void {
  coverage.countSituation(SITUATION.concurrentWrites);
  const { words, stampL, stampC } = truth;
  if (stampL[first]! < 0) return;
  for (let word = 0; word < words; word++) {
    let live = truth.liveWord(region, cell.index, word);
    while (live !== 0) {
      const operation = word * 32 + 31 - Math.clz32(live);
      live ^= 1 << (operation & 31);
      if (operation === first || stampL[operation] !== stampL[first] || stampC[operation] !== stampC[first]) continue;
      coverage.countSituation(SITUATION.tie);
      return;
    }
  }
}

function isAllOf(shown: unknown, values: readonly unknown[]): boolean {
  const expected = values.filter((value) => value !== ABSENT);
  if (expected.length === 0) return shown === ABSENT;
  if (!Array.isArray(shown) || shown.length !== expected.length) return false;
  const rest = [...expected];
  return shown.every((value) => {
    const at = rest.findIndex((candidate) => same(candidate, value));
    if (at >= 0) rest.splice(at, 1);
    return at >= 0;
  });
}

function judgeMapKeys(world: World, region: number, { name, groups }: FieldGroups, shown: unknown): boolean {
  const strange = unexpectedKey(shown, groups, world);
  if (strange === undefined) return true;
  world.fail("RESURRECTED", region, `${name} shows only keys that were written`, `the key ${show(strange)}`, name);
  return false;
}

function judgeSet(world: World, region: number, group: CellGroup, shown: unknown): boolean {
  const { truth } = world;
  const items = asItems(shown);
  if (items === undefined) return mismatch(world, region, group.cells[0]!, shown, ["an array or a Set"]);
  const removeWins = group.field.type === "set" && group.field.conflict === "remove-wins";
  let present = 0;
  for (let index = 0; index < group.cells.length; index++) {
    const cell = group.cells[index]!;
    let adds = 0;
    let removals = 0;
    for (let word = 0; word < truth.words; word++) {
      if (removeWins) {
        adds |= truth.effects[cell.index * truth.words + word]! & truth.known[region * truth.words + word]!;
        removals |= truth.liveRemovalWord(region, cell.index, word);
      } else adds |= truth.liveWord(region, cell.index, word);
    }
    const expected = adds !== 0 && removals === 0;
    if (expected) present++;
    if (world.checks.deep && adds !== 0) noteConcurrentRemove(world, region, cell);
    if (items.includes(cell.element) !== expected) return mismatch(world, region, cell, !expected, [expected]);
  }
  return items.length === present || judgeUnexpectedItems(world, region, group, items);
}

function noteConcurrentRemove({ truth, coverage }: World, region: number, cell: Cell): void {
  for (let remove = 0; remove < truth.count; remove++) {
    const isRemove = (truth.removals[cell.index * truth.words + (remove >>> 5)]! & (1 << (remove & 31))) !== 0;
    if (!isRemove || !truth.knows(region, remove)) continue;
    for (let add = 0; add < truth.count; add++) {
      const isAdd = (truth.effects[cell.index * truth.words + (add >>> 5)]! & (1 << (add & 31))) !== 0;
      if (!isAdd || !truth.knows(region, add) || truth.saw(add, remove) || truth.saw(remove, add)) continue;
      coverage.countSituation(SITUATION.concurrentRemove);
      return;
    }
  }
}

function judgeUnexpectedItems(world: World, region: number, group: CellGroup, items: readonly unknown[]): boolean {
  const strange = items.find((item) => !group.cells.some(({ element }) => element === item));
  const expected = `${group.label} shows each element once, and only elements that were added`;
  if (strange !== undefined)
    world.fail("RESURRECTED", region, expected, `${show(items)}, with ${show(strange)}`, group.field.name);
  else world.fail("DOUBLE-COUNT", region, expected, show(items), group.field.name);
  return false;
}

function judgeCounter(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const { truth } = world;
  const { field } = cell.group;
  const initial = (field.type === "counter" || field.type === "bounded-counter" ? field.initial : undefined) ?? 0;
  const resets = field.type === "counter" && field.resets === true;
  const sum = resets ? truth.sumAfterResets(region, cell.index) : truth.sum(region, cell.index);
  const expected = initial + sum;
  const actual = shown === ABSENT ? 0 : typeof shown === "bigint" ? Number(shown) : shown;
  if (field.type === "bounded-counter" && typeof actual === "number" && actual < 0) {
    world.fail("NEGATIVE", region, `${cell.group.label} is never below zero`, show(actual), field.name);
    return false;
  }
  return actual === expected || mismatch(world, region, cell, shown === ABSENT ? 0 : shown, [expected]);
}

function judgeUnique(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const claims = liveOperations(world, region, cell).map((operation) => world.operationLog.written[operation]);
  if (claims.length === 0 ? shown === ABSENT : claims.some((claim) => same(claim, shown))) return true;
  return mismatch(world, region, cell, shown, claims.length === 0 ? [ABSENT] : claims);
}

/**
 * Checks a tree: it has no cycles, and shows each known node once, below a parent that a known operation gave it. If
 * concurrent moves conflict, any of them may win. The same holds for an erase and a concurrent move.
 */
function judgeTree(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const pairs = asPairs(shown);
  if (pairs === undefined) return mismatch(world, region, cell, shown, ["an array or a Map of pairs [node, parent]"]);
  const parents = new Map(pairs);
  const { label, field } = cell.group;
  const fail = (oracle: "CIRCLE" | "DOUBLE-COUNT" | "RESURRECTED" | "LOST-UPDATE", expected: string) => {
    world.fail(oracle, region, expected, show(shown), field.name);
    return false;
  };
  const known = new KnownTree(world, region, cell);
  for (const [node] of pairs) {
    const last = listAncestors(node, parents).at(-1)!;
    if (last === "") continue;
    if (parents.has(last)) return fail("CIRCLE", `${label} has ${show(node)} somewhere under its root`);
    if (!known.isErased(last))
      return fail("LOST-UPDATE", `${label} contains ${show(last)}, which is an ancestor of ${show(node)}`);
    return fail("RESURRECTED", `${label} does not have ${show(node)}, since its ancestor ${show(last)} was erased`);
  }
  if (parents.size !== pairs.length) return fail("DOUBLE-COUNT", `${label} has each node once`);
  for (const [node, parent] of pairs) {
    const places = known.placesOf(node);
    if (places.length === 0) return fail("RESURRECTED", `${label} does not have ${show(node)}`);
    if (places.includes(parent)) continue;
    const right = [...new Set(places)].map((place) => (place === "" ? "its top" : show(place)));
    return fail("LOST-UPDATE", `${label} has ${show(node)} below ${right.join(" or ")}`);
  }
  const missing = known.nodes().find((node) => !parents.has(node) && !known.mayBeErased(node));
  return missing === undefined || fail("LOST-UPDATE", `${label} has ${show(missing)}, which nobody erased`);
}

/**
 * The reference model of a tree field: the nodes and parents that are valid given the operations that one replica has
 * applied.
 */
class KnownTree {
  /**
   * Each node's parents: `placed` from all inserts and moves, and `live` only from those that no later operation
   * superseded.
   */
  private readonly placed = new Map<string, string[]>();
  private readonly live = new Map<string, string[]>();
  private readonly erased = new Set<string>();
  private areMovesInOrder = true;

  constructor({ truth, operationLog }: World, region: number, cell: Cell) {
    const { operations } = operationLog;
    let lastMove = -1;
    for (let number = 0; number < truth.count; number++) {
      if (truth.cell[number] !== cell.index || !truth.knows(region, number)) continue;
      const { kind, value, parent } = operations[number]!;
      const node = String(value);
      if (kind === "erase") {
        this.erased.add(node);
        continue;
      }
      put(this.placed, node, parent);
      if (!truth.isDominated(region, number)) put(this.live, node, parent);
      if (kind !== "move") continue;
      if (lastMove >= 0 && !truth.saw(number, lastMove)) this.areMovesInOrder = false;
      lastMove = number;
    }
  }

  /**
   * Lists the parents that a tree node may correctly have. If its parent was erased concurrently, the node may have
   * moved to an ancestor. If concurrent moves would make a cycle, the CRDT may break the cycle at any node.
   */
  placesOf(node: string): readonly string[] {
    const live = this.live.get(node) ?? [];
    if (live.some((parent) => parent !== "" && this.mayBeErased(parent))) return [...this.above(node), ""];
    if (live.length === 0 || this.areMovesInOrder) return live;
    const placed = this.placed.get(node)!;
    return placed.some((parent) => this.above(parent).has(node)) ? [...placed, ""] : placed;
  }

  nodes(): string[] {
    return [...this.live.keys()];
  }

  isErased(node: string): boolean {
    return this.erased.has(node);
  }

  /** Whether the node, or one of its present or former ancestors, was erased. */
  mayBeErased(node: string): boolean {
    return [...this.above(node)].some((each) => this.erased.has(each));
  }

  /** The node, and all its present and former ancestors. */
  private above(node: string): ReadonlySet<string> {
    const above = new Set([node]);
    for (const each of above) for (const parent of this.placed.get(each) ?? []) above.add(parent);
    return above;
  }
}

function put(places: Map<string, string[]>, node: string, parent: string): void {
  const known = places.get(node);
  if (known === undefined) places.set(node, [parent]);
  else known.push(parent);
}
