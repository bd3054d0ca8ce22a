import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { type PureType, pureAdapter } from "./pure-adapter.ts";

/** An entry in the replicated operation log, identified by its counter and region. */
export interface Entry {
  readonly counter: number;
  readonly region: string;
  readonly kind: Operation["kind"];
  readonly field: string;
  readonly key: string;
  readonly value: unknown;
  /** For a list, the id of the position to insert after, or "" for the start. For a tree, the parent node. */
  readonly below: string;
  /** For a list `move`, the id of the item's old position. For `undo`, the id of the undone operation. */
  readonly replaces: string;
}

/** A position in the list, identified by the id of the insert or move that created it. */
interface Place {
  readonly id: string;
  readonly item: unknown;
}

/**
 * The CRDT's state: all operations, sorted by counter and then region. All replicas agree on this order, and it
 * respects causality.
 */
export interface Outline {
  readonly log: readonly Entry[];
}

/** The conflict rules for undo, list moves and tree moves. Deliberately broken variants override one of them. */
export interface OutlineRules {
  /** Returns the operation that this region's next undo reverts. */
  toUndo(log: readonly Entry[], region: string): Entry | undefined;
  /** Returns the ids of the occupied list positions, given the inserts and moves that have not been undone. */
  takenPlaces(placed: readonly Entry[]): Iterable<string>;
  /** Whether a tree node may be moved under `parent`. `parents` maps each node to its current parent. */
  mayHaveParent(node: string, parent: string, parents: ReadonlyMap<string, string>): boolean;
}

export const idOf = ({ counter, region }: Entry): string => `${counter}/${region}`;

const compare = (a: Entry, b: Entry): number => a.counter - b.counter || (a.region < b.region ? -1 : 1);

/** The placeholder parent under which erased tree nodes are moved. */
const TRASH = "(erased)";

export const outlineRules: OutlineRules = {
  toUndo: (log, region) => newestOf(log.filter((entry) => entry.region === region)),
  /** A list item appears only at the position of its latest insert or move, so concurrent moves cannot duplicate it. */
  takenPlaces: (placed) => new Map(placed.map((entry) => [entry.value, idOf(entry)])).values(),
  mayHaveParent(node, parent, parents) {
    for (let above: string | undefined = parent; above !== undefined; above = parents.get(above)) {
      if (above === node) return false;
    }
    return true;
  },
};

/** Returns the newest operation in the log that can be undone and has not been undone yet. */
export function newestOf(log: readonly Entry[]): Entry | undefined {
  const undone = undoneIn(log);
  return log.findLast((entry) => entry.kind !== "undo" && entry.field !== "folders" && !undone.has(idOf(entry)));
}

const undoneIn = (log: readonly Entry[]): ReadonlySet<string> =>
  new Set(log.filter(({ kind }) => kind === "undo").map(({ replaces }) => replaces));

/** Lists a field's operations that have not been undone. */
function inForce({ log }: Outline, field: string): Entry[] {
  const undone = undoneIn(log);
  return log.filter((entry) => entry.field === field && !undone.has(idOf(entry)));
}

/** Computes the visible list: the occupied positions in order, each with its item. */
function placesOf(outline: Outline, { takenPlaces }: OutlineRules): Place[] {
  const places: Place[] = [];
  for (const entry of outline.log) {
    if (entry.field !== "items" || (entry.kind !== "insert" && entry.kind !== "move")) continue;
    places.splice(1 + places.findIndex(({ id }) => id === entry.below), 0, { id: idOf(entry), item: entry.value });
  }
  const entries = inForce(outline, "items");
  const erased = new Set(entries.filter(({ kind }) => kind === "erase").map(({ value }) => value));
  const taken = new Set(takenPlaces(entries.filter(({ kind }) => kind !== "erase")));
  return places.filter(({ id, item }) => taken.has(id) && !erased.has(item));
}

function showNotes(outline: Outline): Map<string, unknown> {
  const notes = new Map<string, unknown>();
  for (const { kind, key, value } of inForce(outline, "notes")) {
    if (kind === "delete") notes.delete(key);
    else notes.set(key, value);
  }
  return notes;
}

/**
 * Builds the folder tree by replaying its moves in log order. All replicas skip the same moves: those that would form a
 * cycle.
 */
function showFolders(outline: Outline, { mayHaveParent }: OutlineRules): [string, string][] {
  const parents = new Map<string, string>();
  for (const { kind, value, below } of inForce(outline, "folders")) {
    const node = value as string;
    if (kind === "erase") parents.set(node, TRASH);
    else if (mayHaveParent(node, below, parents)) parents.set(node, below);
  }
  const isErased = (node: string, steps = 0): boolean =>
    node === TRASH || (node !== "" && steps <= parents.size && isErased(parents.get(node)!, steps + 1));
  return [...parents].filter(([node]) => !isErased(node));
}

function makeEntry(outline: Outline, operation: Operation, region: string, rules: OutlineRules): Entry | string {
  const { kind, field, key, index } = operation;
  const counter = 1 + (outline.log.at(-1)?.counter ?? 0);
  const entry = { counter, region, kind, field, key, value: operation.value, below: operation.parent, replaces: "" };
  if (kind === "undo") {
    const undone = rules.toUndo(outline.log, region);
    return undone === undefined ? "NOTHING_TO_UNDO" : { ...entry, replaces: idOf(undone) };
  }
  if (field !== "items") return entry;
  const places = placesOf(outline, rules);
  if (kind === "erase") return { ...entry, value: places[index]!.item };
  const from = kind === "move" ? places.findIndex(({ item }) => item === operation.value) : -1;
  const others = places.filter((_, at) => at !== from);
  return { ...entry, below: others[index - 1]?.id ?? "", replaces: places[from]?.id ?? "" };
}

export const outlineType = (rules: OutlineRules): PureType<Outline> => ({
  name: "outline",
  fields: [
    { name: "items", type: "list", moves: true, undo: true },
    { name: "notes", type: "map", keys: ["a", "b"], conflict: "any", values: [], undo: true },
    { name: "folders", type: "tree" },
  ],
  initial: () => ({ log: [] }),
  apply(outline, operation, { id }) {
    const entry = makeEntry(outline, operation, id, rules);
    return typeof entry === "string" ? entry : { log: [...outline.log, entry] };
  },
  message: (outline) => outline,
  receive(ours, theirs) {
    const known = new Set(ours.log.map(idOf));
    const fresh = theirs.log.filter((entry) => !known.has(idOf(entry)));
    return fresh.length === 0 ? ours : { log: [...ours.log, ...fresh].sort(compare) };
  },
  show: (outline) => ({
    items: placesOf(outline, rules).map(({ item }) => item),
    notes: showNotes(outline),
    folders: showFolders(outline, rules),
  }),
});

export const createAdapter = () => pureAdapter(outlineType(outlineRules));
