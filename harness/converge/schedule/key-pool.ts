// A key pool is the subset of a CRDT's keys and set elements that one schedule operates on, together with the
// operations to draw from. Pools are small, so that concurrent operations often conflict. They are numbered, and do not
// depend on the run's seed.

import type { CrdtAdapter, OwnOperation } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_ELEMENTS, type Field, type OperationKind, type SetField } from "../../contracts/crdt-fields.ts";
import { Random } from "../../core/random-stream.ts";
import { writeKey } from "../values.ts";

/**
 * The number of key subsets (pools) from which schedules draw their operations. Pool 0 has only the first key and
 * element of each field.
 */
export const POOL_COUNT = 64;
/** Key pools from this index on restrict their operations to a single field, so that it grows large. */
const FIRST_SINGLE_FIELD_POOL = 48;

/**
 * The smallest unit of CRDT data that is checked independently: a register, a counter, a list, or one element of a set.
 */
export interface Cell {
  readonly index: number;
  readonly group: CellGroup;
  /** The set element that this cell tracks. Empty for other field types. */
  readonly element: string;
}

/**
 * A field, or one key of a keyed field, whose value is read as a unit. A set has one cell per element, and other types
 * have a single cell.
 */
export interface CellGroup {
  readonly field: Field;
  readonly keyed: boolean;
  readonly key: string;
  /**
   * False if the key is also a property of `Object.prototype`, such as `constructor`, so that reading it needs an
   * own-property check.
   */
  readonly plainKey: boolean;
  readonly cells: Cell[];
  /** The name shown in failure messages, such as `fields.price`. */
  readonly label: string;
}

export interface OperationTemplate {
  readonly kind: OperationKind;
  readonly cell: Cell | undefined;
  readonly own: OwnOperation | undefined;
}

export interface FieldGroups {
  readonly name: string;
  /** True for a field of type `map`, in which keys that were never written must be absent. */
  readonly isMap: boolean;
  readonly groups: readonly CellGroup[];
}

/**
 * The keys and set elements that one schedule operates on. Most pools are small, because most bugs need two operations
 * on the same key.
 */
export interface KeyPool {
  readonly groups: readonly CellGroup[];
  readonly cells: readonly Cell[];
  /** The entries of `groups`, split by field, in the order in which the adapter declares its fields. */
  readonly fields: readonly FieldGroups[];
  /** Maps each cell's index to its field's index. An extra last entry is for the adapter's custom operations. */
  readonly cellFields: Int32Array;
  /** The operations to choose from. A more frequent operation is in the list several times. */
  readonly templates: readonly OperationTemplate[];
  /** Whether `templates` includes the undo operation. */
  readonly hasUndo: boolean;
}

type Fields = Pick<CrdtAdapter, "fields" | "operations">;

/**
 * Builds key pool `number`: a subset of the CRDT's keys, and the operations to draw from. The result does not depend on
 * the run's seed.
 */
export function makePool(adapter: Fields, number: number): KeyPool {
  const random = new Random().seed(0x9e37, number);
  const pool = buildPool(adapter, (field) =>
    chooseKeys(field, number, random).map((key) => ({ key, elements: chooseElements(field, number, random) })),
  );
  const templates = number < FIRST_SINGLE_FIELD_POOL ? pool.templates : restrictToOneField(pool, number);
  const hasUndo = pool.hasUndo && (number === 0 || isOrdinary(number));
  return {
    ...pool,
    hasUndo,
    templates: hasUndo ? withFrequentUndo(templates) : templates.filter(({ kind }) => kind !== "undo"),
  };
}

/** The most keys per field in a schedule of normal length. Only extra-long schedules use more. */
export const FEW_KEYS = 8;

const countNames = (field: Field): number =>
  Math.max(field.keys?.length ?? 1, field.type === "set" ? elementsOf(field).length : 1);

/** Returns the largest number of keys or set elements that any field declares. */
export const countDeclaredKeys = ({ fields }: Fields): number => Math.max(0, ...fields.map(countNames));

/**
 * Builds a key pool in which one random field has up to `width` keys or elements. They are redrawn for each schedule,
 * so that all declared keys are eventually tested.
 */
export function makeWidePool(adapter: Fields, width: number, random: Random): KeyPool {
  const fills = width > FEW_KEYS;
  const candidates = adapter.fields.filter((field) => !fills || countNames(field) > FEW_KEYS);
  const wide = candidates[random.below(candidates.length)];
  const pool = buildPool(adapter, (field) => {
    const cells = field === wide ? width : 1;
    const hasOneKey = field.type === "set" && random.below(2) === 0;
    const keys = draw(field.keys ?? [""], hasOneKey ? 1 : cells, random);
    const elements = field.type === "set" ? elementsOf(field) : [""];
    return keys.map((key) => ({ key, elements: draw(elements, Math.ceil(cells / keys.length), random) }));
  });
  const all = pool.templates.filter(({ kind }) => kind !== "undo");
  const ofWide = all.filter(({ cell }) => cell?.group.field === wide);
  if (fills)
    return {
      ...pool,
      hasUndo: false,
      templates: random.below(2) === 0 ? ofWide : ofWide.filter(({ kind }) => !REMOVING_KINDS.has(kind)),
    };
  return { ...pool, hasUndo: false, templates: random.below(2) === 0 ? all : ofWide };
}

/**
 * Whether the key pool (the subset of keys that a schedule uses) with this number avoids edge-case key names. One pool
 * in four does, by using only the first two keys and elements of each field, because the edge cases are declared last.
 */
const isOrdinary = (number: number): boolean => number % 4 === 1;

const UNDO: OperationTemplate = { kind: "undo", cell: undefined, own: undefined };

/** Reweights the operations so that about a quarter of them are undos. */
function withFrequentUndo(templates: readonly OperationTemplate[]): readonly OperationTemplate[] {
  const others = templates.filter(({ kind }) => kind !== "undo");
  return [...others, ...Array<OperationTemplate>(Math.ceil(others.length / 3)).fill(UNDO)];
}

const REMOVING_KINDS: ReadonlySet<OperationKind> = new Set(["delete", "remove", "reset", "erase", "decrement"]);
/** The weight of operations that add data relative to those that remove it, in key pools meant to grow one field. */
const ADDING_FACTOR = 6;

/**
 * Restricts a pool's operations to one field, to find bugs that need many items. Odd-numbered pools also make removals
 * rare.
 */
function restrictToOneField({ fields, templates }: KeyPool, number: number): readonly OperationTemplate[] {
  const field = fields[(number >>> 1) % Math.max(1, fields.length)];
  const own = templates.filter(({ cell }) => cell !== undefined && field?.groups.includes(cell.group));
  if (own.length === 0) return templates;
  return number % 2 === 0
    ? own
    : own.flatMap((template) =>
        Array<OperationTemplate>(REMOVING_KINDS.has(template.kind) ? 1 : ADDING_FACTOR).fill(template),
      );
}

/** Identifies a register, counter, list or set element by name, as stored in counterexample files. */
type CellName = readonly [field: string, key: string, element: string];

export const cellNames = ({ cells }: KeyPool): CellName[] =>
  cells.map(({ group, element }) => [group.field.name, group.key, element]);

/**
 * Rebuilds a key pool from the names in a counterexample. A field that is not mentioned gets its first key and element.
 */
export function poolOfCells(adapter: Fields, names: readonly CellName[]): KeyPool {
  return buildPool(adapter, (field) => {
    const own = names.filter(([name]) => name === field.name);
    if (own.length === 0) {
      return [{ key: field.keys?.[0] ?? "", elements: field.type === "set" ? elementsOf(field).slice(0, 1) : [""] }];
    }
    return [...new Set(own.map(([, key]) => key))].map((key) => ({
      key,
      elements: own.filter((each) => each[1] === key).map(([, , element]) => element),
    }));
  });
}

function buildPool(
  adapter: Fields,
  chosen: (field: Field) => readonly { key: string; elements: readonly string[] }[],
): KeyPool {
  const groups: CellGroup[] = [];
  const cells: Cell[] = [];
  for (const field of adapter.fields) {
    for (const { key, elements } of chosen(field)) {
      const label = field.keys === undefined ? field.name : `${field.name}.${writeKey(key)}`;
      const group: CellGroup = {
        field,
        keyed: field.keys !== undefined,
        key,
        plainKey: !(key in Object.prototype),
        cells: [],
        label,
      };
      groups.push(group);
      for (const element of elements) {
        const cell: Cell = { index: cells.length, group, element };
        cells.push(cell);
        group.cells.push(cell);
      }
    }
  }
  const hasUndo = adapter.fields.some(({ undo }) => undo);
  const templates = [
    ...cells.flatMap((cell) => kindsOf(cell.group.field).map((kind) => ({ kind, cell, own: undefined }))),
    ...(adapter.operations ?? []).map((own) => ({ kind: "own" as const, cell: undefined, own })),
    ...(hasUndo ? [UNDO] : []),
  ];
  const fields = adapter.fields.map((field) => ({
    name: field.name,
    isMap: field.type === "map",
    groups: groups.filter((group) => group.field === field),
  }));
  const fieldOf = (cell: Cell) => adapter.fields.indexOf(cell.group.field);
  const cellFields = Int32Array.from([...cells.map(fieldOf), adapter.fields.length]);
  return { groups, cells, fields, cellFields, templates, hasUndo };
}

function chooseKeys(field: Field, number: number, random: Random): readonly string[] {
  if (field.keys === undefined) return [""];
  if (number === 0) return field.keys.slice(0, 1);
  const several = field.type === "register" || field.type === "map" || field.type === "unique";
  return choose(field.keys, several ? 1 + random.below(2) : 1, number, random);
}

function chooseElements(field: Field, number: number, random: Random): readonly string[] {
  if (field.type !== "set") return [""];
  const elements = elementsOf(field);
  // Use all elements for a grow-only set. Its only possible bug is a lost add, which adding the same element again
  // would hide.
  if (field.removable === false) return elements;
  return number === 0 ? elements.slice(0, 1) : choose(elements, 1 + random.below(2), number, random);
}

const elementsOf = (field: SetField): readonly string[] => field.elements ?? DEFAULT_ELEMENTS;

function choose(domain: readonly string[], count: number, number: number, random: Random): readonly string[] {
  return draw(isOrdinary(number) ? domain.slice(0, 2) : domain, count, random);
}

function draw(domain: readonly string[], count: number, random: Random): readonly string[] {
  const rest = [...domain];
  const chosen: string[] = [];
  while (chosen.length < count && rest.length > 0) chosen.push(...rest.splice(random.below(rest.length), 1));
  return chosen;
}

function kindsOf(field: Field): readonly OperationKind[] {
  switch (field.type) {
    case "register":
    case "map":
      return field.deletable === false ? ["set"] : ["set", "set", "set", "delete"];
    case "set":
      return field.removable === false ? ["add"] : ["add", "remove"];
    case "counter":
      return field.resets ? ["increment", "increment", "reset"] : ["increment", "increment"];
    case "bounded-counter":
      return field.transfers === false
        ? ["increment", "decrement", "decrement"]
        : ["increment", "decrement", "decrement", "transfer"];
    case "list":
      return field.moves ? ["insert", "insert", "erase", "move", "move"] : ["insert", "insert", "erase"];
    case "tree":
      return ["insert", "insert", "move", "move", "move", "erase"];
    case "unique":
      return ["claim"];
  }
}
