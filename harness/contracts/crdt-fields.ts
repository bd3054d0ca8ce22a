/**
 * The fields of a replica. From their types, the runner knows which operations there are, and what every replica must
 * show.
 *
 * `Replica.value()` returns a plain object with one property for each field. A field with `keys` is again a plain
 * object, or a Map, from key to value:
 *
 *     fields: [{ name: "stock", type: "counter" }]                       value() -> { stock: 7 }
 *     fields: [{ name: "sets", type: "set", keys: ["tags"] }]            value() -> { sets: { tags: ["new", "sale"] } }
 *
 * A field that nobody wrote can be missing. A register without a value must be missing, or show its `default`.
 */
export type Field =
  RegisterField | MapField | SetField | CounterField | BoundedCounterField | ListField | TreeField | UniqueField;

interface FieldBase {
  /** Unique among the fields of the adapter. */
  name: string;
  /**
   * Absent: the field has one value. Given: it has one value for each key. A schedule uses one or two of these keys.
   */
  keys?: readonly string[];
  /**
   * True: a value may disappear while messages are missing, although no received operation removed it. Only for types
   * whose `underGaps` is `partial`. Default: false. The failure is then VANISHED.
   */
  mayVanish?: boolean;
  /**
   * True: the replica has the operation `undo`, like an editor. It takes back the last operation of this replica, and
   * never the work of other replicas. One `undo` is for all fields with this property. Not for trees and bounded
   * counters. Default: false.
   */
  undo?: boolean;
}

/**
 * A register has one value. Operations: `set`, `delete`. The replica shows the value. A multi-value register shows an
 * array with the values of all maximal writes, without deletions. All replicas must show them in the same order, such
 * as sorted. If none is left, the register is missing.
 */
export interface RegisterField extends FieldBase {
  type: "register";
  /**
   * A write is maximal if no other known write of the same cell has seen it. `lww`: the write with the greatest
   * timestamp wins. `any`: any maximal write may win, if all replicas agree in the end. `multi-value`: all maximal
   * writes show. During a schedule, `lww` and `any` have the same rule: a maximal write must show.
   */
  conflict: "lww" | "any" | "multi-value";
  /**
   * What may show while the register has no value: before its first write, and after a deletion. Default: it is
   * missing.
   */
  default?: unknown;
  /**
   * Special values, which schedules use besides the values from `fresh`. Default: those of DEFAULT_VALUES that the type
   * supports.
   */
  values?: readonly unknown[];
  /** Makes the n-th value of a schedule. All must be different. Default: the number n itself. */
  fresh?: (n: number) => unknown;
  /** False: the field has no `delete`. Default: it has, if one replica can delete. */
  deletable?: boolean;
}

/**
 * Like a register with keys, but shown as one map. A key without a value must be missing. `keys` has all possible keys.
 */
export interface MapField extends FieldBase {
  type: "map";
  keys: readonly string[];
  conflict: "lww" | "any" | "multi-value";
  default?: unknown;
  values?: readonly unknown[];
  fresh?: (n: number) => unknown;
  deletable?: boolean;
}

/**
 * Strings without duplicates. Operations: `add`, `remove`. The replica shows an array or a Set. The order of an array
 * counts: replicas that show the same elements in another order differ.
 */
export interface SetField extends FieldBase {
  type: "set";
  /**
   * `add-wins`: an element is in the set if there is a known add that no known remove has seen. `remove-wins`: an
   * element is in the set if there is a known add, and every known remove was seen by a known add.
   */
  conflict: "add-wins" | "remove-wins";
  /** Default: DEFAULT_ELEMENTS. A schedule uses one or two of them. */
  elements?: readonly string[];
  /** False: the field has no `remove` (a grow-only set). Default: it has, if one replica can remove. */
  removable?: boolean;
}

/**
 * The sum of all known increments. Operation: `increment` with an integer, also a negative one, 0, or 2^53. The replica
 * shows a number or a bigint.
 */
export interface CounterField extends FieldBase {
  type: "counter";
  initial?: number;
  /** False: all increments are positive (a grow-only counter). Default: they are not, if one replica can subtract. */
  decrements?: boolean;
  /**
   * True: the counter also has the operation `reset`, which undoes exactly the increments that it has seen. Default:
   * false.
   */
  resets?: boolean;
}

/**
 * A counter that is never less than zero, such as a stock. Each region has rights, which say how much it may subtract.
 * Operations: `increment`, `decrement` (`apply` refuses it if the region has too few rights), and `transfer` of rights
 * to another region.
 */
export interface BoundedCounterField extends FieldBase {
  type: "bounded-counter";
  /** The value at the start, which is also the sum of all rights. */
  initial?: number;
  /** False: there is no `transfer`, and the oracle RIGHTS does not apply. Default: true. */
  transfers?: boolean;
}

/**
 * A sequence. Operations: `insert` and `erase`, at an index of the sequence that the replica shows. The replica shows
 * an array, or a string if every value is one character. All inserted values are different.
 */
export interface ListField extends FieldBase {
  type: "list";
  /** Makes the n-th value of a schedule. All must be different. Default: one letter. */
  fresh?: (n: number) => unknown;
  /**
   * True: the list has the operation `move`. After any moves, each item is there once. If one replica moves an item
   * while another replica erases it, the item may stay or go. Default: false.
   */
  moves?: boolean;
  /**
   * Two people type at one place at the same time. This says when the list may mix their passages (INTERLEAVED):
   * - `backwards` (default): only if somebody typed each item before the last one. An RGA does this.
   * - `never`: passages always stay in one piece.
   * - `always`: for lists in which each item stands for itself. Positions that are numbers between two others do this.
   *
   * Lists with `moves` are not tested for this.
   */
  mayInterleave?: "backwards" | "never" | "always";
}

/**
 * A tree, such as folders. Operations: `insert` adds a node, `move` gives a node another parent, `erase` removes a node
 * and all nodes below it. `value()` shows pairs [node, parent], as an array or a Map. The parent of a node at the top
 * is "". If it is an array, its order must be the same in all replicas. The operation chooses the name of a new node.
 */
export interface TreeField extends FieldBase {
  type: "tree";
}

/**
 * Each key has only one owner in all regions, such as an e-mail address. Operation: `claim`, with the new owner as the
 * value. `apply` may refuse it. The replica shows the owner of each key. If two claims of one key are accepted, the
 * failure is UNIQUENESS.
 */
export interface UniqueField extends FieldBase {
  type: "unique";
  keys: readonly string[];
}

export const OPERATION_KINDS = [
  "set",
  "delete",
  "add",
  "remove",
  "increment",
  "decrement",
  "reset",
  "transfer",
  "insert",
  "erase",
  "move",
  "undo",
  "claim",
  "own",
] as const;
export type OperationKind = (typeof OPERATION_KINDS)[number];

/**
 * One local operation. All operations have the same properties, for speed. An adapter reads those that belong to
 * `kind`. It must not change the object, and must not keep a reference to it.
 */
export interface Operation {
  readonly kind: OperationKind;
  /** The name of the field. For an operation that only this adapter has, the name of the operation. For `undo`, "". */
  readonly field: string;
  /** The key, if the field has keys. Otherwise "". */
  readonly key: string;
  /**
   * `set`, `insert`: the new value. `move`: the item or the node. `erase` in a tree: the node. `claim`: the new owner.
   * `own`: the argument.
   */
  readonly value: unknown;
  /** `add`, `remove`: the element. */
  readonly element: string;
  /** `increment`: an integer. `decrement`, `transfer`: a positive integer. */
  readonly amount: number;
  /**
   * `insert`: 0 to the length of the shown sequence. `erase`: 0 to this length - 1. `move` in a list: the index of the
   * item after the move.
   */
  readonly index: number;
  /** `insert` and `move` in a tree: the new parent of the node. "" is the top of the tree. */
  readonly parent: string;
  /** `transfer`: the id of the region that gets the rights. */
  readonly to: string;
  /**
   * The number of the operation in the schedule, from 0. Refused operations count too. It is the same when the schedule
   * runs again.
   */
  readonly number: number;
}

/**
 * Keys that often break maps: names of JavaScript's own properties, the empty string, and a key that looks like a
 * number.
 */
export const DEFAULT_KEYS: readonly string[] = ["a", "b", "__proto__", "constructor", "", "1"];

/** Values that encodings often lose. */
export const DEFAULT_VALUES: readonly unknown[] = [Number.NaN, -0, undefined, null, "", [], {}];

/** The last two look like the same letter, but are different strings. */
export const DEFAULT_ELEMENTS: readonly string[] = ["x", "y", "__proto__", "", "\u00e9", "e\u0301"];
