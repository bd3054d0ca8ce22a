import type { CrdtAdapter, Mutant, Replica, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../../harness/contracts/crdt-fields.ts";
import { FIELD_OPTION, selectFields } from "../libraries/fields.ts";
import { ROW_FIELDS } from "../policies/row.ts";
import { decodeState, encodeState } from "./codec.ts";
import { DEFAULT_MAX_DRIFT_MS, driftMs, initialHlc, joinHlc, type Timestamp, tickHlc } from "./hlc.ts";
import { deleteRegister, laterRegister, type Register, writeRegister } from "./lww-register.ts";
import { addToSet, emptySet, mergeSets, type OrSet, removeFromSet, setValues } from "./or-set.ts";
import { addToCounter, counterValue, emptyCounter, mergeCounters, type PnCounter } from "./pn-counter.ts";
import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "./sorted-map.ts";
import type { Tag } from "./version-vector.ts";

/** A database row as a CRDT: its fields, counters and sets, each of which is merged independently. */
export interface Document {
  readonly fields: SortedMap<Register>;
  readonly counters: SortedMap<PnCounter>;
  readonly sets: SortedMap<OrSet>;
}

/** The merge functions for a document's three parts. Deliberately broken variants override one of them. */
interface DocumentMerges {
  fields(a: SortedMap<Register>, b: SortedMap<Register>): SortedMap<Register>;
  counters(a: SortedMap<PnCounter>, b: SortedMap<PnCounter>): SortedMap<PnCounter>;
  sets(a: SortedMap<OrSet>, b: SortedMap<OrSet>): SortedMap<OrSet>;
}

const EMPTY: Document = { fields: emptyMap(), counters: emptyMap(), sets: emptyMap() };

export function emptyDocument(): Document {
  return EMPTY;
}

export function setField(document: Document, name: string, value: unknown, timestamp: Timestamp): Document {
  const fields = mapWith(document.fields, name, writeRegister(value, timestamp));
  return { fields, counters: document.counters, sets: document.sets };
}

export function deleteField(document: Document, name: string, timestamp: Timestamp): Document {
  const fields = mapWith(document.fields, name, deleteRegister(timestamp));
  return { fields, counters: document.counters, sets: document.sets };
}

/**
 * Adds `delta` to the document's named counter.
 * @throws TypeError if `delta` is not an integer
 */
export function addToCounterOf(document: Document, name: string, region: string, delta: number): Document {
  const counter = mapGet(document.counters, name);
  const counters = mapWith(document.counters, name, addToCounter(counter ?? emptyCounter(), region, delta));
  return { fields: document.fields, counters, sets: document.sets };
}

/**
 * Adds an element to the document's named set.
 * @param tag a globally unique id for this add
 */
export function addToSetOf(document: Document, name: string, element: string, tag: Tag): Document {
  const sets = mapWith(document.sets, name, addToSet(mapGet(document.sets, name) ?? emptySet(), element, tag));
  return { fields: document.fields, counters: document.counters, sets };
}

/** Removes an element from the document's named set. Returns the same object if the element is absent. */
export function removeFromSetOf(document: Document, name: string, element: string): Document {
  const set = mapGet(document.sets, name);
  if (set === undefined) return document;
  const sets = mapWith(document.sets, name, removeFromSet(set, element));
  if (sets === document.sets) return document;
  return { fields: document.fields, counters: document.counters, sets };
}

const mergeFieldMaps = (a: SortedMap<Register>, b: SortedMap<Register>) => mergeMaps(a, b, laterRegister);
const mergeCounterMaps = (a: SortedMap<PnCounter>, b: SortedMap<PnCounter>) => mergeMaps(a, b, mergeCounters);
const mergeSetMaps = (a: SortedMap<OrSet>, b: SortedMap<OrSet>) => mergeMaps(a, b, mergeSets);

export const DOCUMENT_MERGES: DocumentMerges = {
  fields: mergeFieldMaps,
  counters: mergeCounterMaps,
  sets: mergeSetMaps,
};

/**
 * Merges two documents key by key, keeping the keys that only one of them has. The merge is commutative, associative
 * and idempotent, because each part's merge is. Returns `a` itself if `b` adds nothing, and `b` itself if `a` adds
 * nothing.
 */
export function mergeDocuments(a: Document, b: Document, merges: DocumentMerges = DOCUMENT_MERGES): Document {
  if (a === b) return a;
  const fields = merges.fields(a.fields, b.fields);
  const counters = merges.counters(a.counters, b.counters);
  const sets = merges.sets(a.sets, b.sets);
  if (fields === a.fields && counters === a.counters && sets === a.sets) return a;
  if (fields === b.fields && counters === b.counters && sets === b.sets) return b;
  return { fields, counters, sets };
}

/** Returns the values of the fields that are not deleted, sorted by name. */
function fieldValues({ keys, values }: Document["fields"]): Map<string, unknown> {
  const map = new Map<string, unknown>();
  for (let index = 0; index < keys.length; index += 1) {
    const register = values[index] as Register;
    if (!register.deleted) map.set(keys[index] as string, register.value);
  }
  return map;
}

/** Returns each counter's value, including counters that are back at 0. */
function counterValues({ keys, values }: Document["counters"]): Map<string, number> {
  const map = new Map<string, number>();
  for (let index = 0; index < keys.length; index += 1) {
    map.set(keys[index] as string, counterValue(values[index] as PnCounter));
  }
  return map;
}

/** Returns each set's elements, including sets that have become empty. */
function elementsOfSets({ keys, values }: Document["sets"]): Map<string, string[]> {
  const map = new Map<string, string[]>();
  for (let index = 0; index < keys.length; index += 1) {
    map.set(keys[index] as string, setValues(values[index] as OrSet));
  }
  return map;
}

/**
 * Converts a document to a plain object, such as `{ price: 120, stock: 7, tags: ["new", "sale"] }`. The object has no
 * prototype, so any name is allowed. On a name clash, a set overrides a counter, which overrides a field.
 */
export function view({ fields, counters, sets }: Document): Record<string, unknown> {
  const plain: Record<string, unknown> = Object.create(null);
  for (const part of [fieldValues(fields), counterValues(counters), elementsOfSets(sets)]) {
    for (const [name, value] of part) plain[name] = value;
  }
  return plain;
}

/** A sync message: the sender's full document and its hybrid logical clock. */
export interface DocumentMessage {
  readonly stamp: Timestamp;
  readonly document: Document;
}

export interface DocumentSaved {
  readonly stamp: Timestamp;
  readonly document: Document;
  /** The sequence number of this region's last set add, from which unique tags are made. */
  readonly sequence: number;
}

type DocumentContext = ReplicaContext<DocumentSaved>;
export type DocumentAdapter = CrdtAdapter<DocumentMessage, DocumentSaved>;

const NOTHING = new Map<string, never>();

/** One region's replica of the document CRDT. Deliberately broken variants subclass it and override a method. */
export class DocumentReplica implements Replica<DocumentMessage, DocumentSaved> {
  protected readonly context: DocumentContext;
  protected readonly maxDriftMs: number;
  protected document: Document;
  /** The state of the hybrid logical clock. */
  protected clock: Timestamp;
  protected sequence: number;
  private shown: Document = emptyDocument();
  private shownFields: ReadonlyMap<string, unknown> = NOTHING;
  private shownCounters: ReadonlyMap<string, number> = NOTHING;
  private shownSets: ReadonlyMap<string, readonly string[]> = NOTHING;
  private shownValue: unknown;

  constructor(context: DocumentContext, maxDriftMs: number, saved: DocumentSaved | undefined) {
    this.context = context;
    this.maxDriftMs = maxDriftMs;
    this.document = saved === undefined ? emptyDocument() : saved.document;
    // Use this replica's own node id, because a saved state may be loaded on another device, whose timestamps must stay
    // distinct.
    this.clock = saved === undefined ? initialHlc(context.id) : { ...saved.stamp, node: context.id };
    this.sequence = saved === undefined ? 0 : saved.sequence;
  }

  apply({ kind, key, value, element, amount }: Operation): string | undefined {
    const { document } = this;
    if (kind === "set") this.document = setField(document, key, value, this.tick());
    else if (kind === "delete") this.document = deleteField(document, key, this.tick());
    else if (kind === "increment") this.document = addToCounterOf(document, key, this.context.id, amount);
    else if (kind === "add") this.document = addToSetOf(document, key, element, this.nextTag());
    else if (kind === "remove") this.document = removeFromSetOf(document, key, element);
    else return "UNKNOWN_OPERATION";
    return undefined;
  }

  export(): DocumentMessage {
    return { stamp: this.clock, document: this.document };
  }

  receive({ stamp, document }: DocumentMessage): string | undefined {
    const wallMs = this.context.clock.now();
    if (this.refuses(stamp, wallMs)) return "CLOCK_DRIFT";
    this.clock = this.join(stamp, wallMs);
    this.document = this.merge(document);
    return undefined;
  }

  /**
   * Returns the visible value. Fields, counters and sets are cached separately, because most operations change only one
   * of them.
   */
  value(): unknown {
    const { document, shown } = this;
    if (document === shown && this.shownValue !== undefined) return this.shownValue;
    if (document.fields !== shown.fields) this.shownFields = fieldValues(document.fields);
    if (document.counters !== shown.counters) this.shownCounters = counterValues(document.counters);
    if (document.sets !== shown.sets) this.shownSets = elementsOfSets(document.sets);
    this.shown = document;
    this.shownValue = { fields: this.shownFields, counters: this.shownCounters, sets: this.shownSets };
    return this.shownValue;
  }

  save(): DocumentSaved {
    return { stamp: this.clock, document: this.document, sequence: this.sequence };
  }

  state(): unknown {
    return this.document;
  }

  stamp(): Timestamp {
    return this.clock;
  }

  protected tick(): Timestamp {
    this.clock = tickHlc(this.clock, this.context.clock.now());
    return this.clock;
  }

  protected refuses(remote: Timestamp, wallMs: number): boolean {
    return driftMs(remote, wallMs) > this.maxDriftMs;
  }

  protected join(remote: Timestamp, wallMs: number): Timestamp {
    return joinHlc(this.clock, remote, wallMs);
  }

  protected nextTag(): Tag {
    this.sequence += 1;
    return { region: this.context.id, sequence: this.sequence };
  }

  protected merge(theirs: Document): Document {
    return mergeDocuments(this.document, theirs);
  }
}

export type DocumentReplicaClass = new (
  context: DocumentContext,
  maxDriftMs: number,
  saved: DocumentSaved | undefined,
) => DocumentReplica;

interface DocumentAdapterOptions {
  name?: string;
  /** How far a remote timestamp may be ahead of the local wall clock. Defaults to 60,000 ms. */
  maxDriftMs?: number;
  /** The fields that generated operations may use. Defaults to all of them. */
  fields?: readonly Field[];
  /** Overrides the replica class, for the deliberately broken variants. */
  replica?: DocumentReplicaClass;
  broken?: Mutant;
}

export function documentAdapter({
  name = "document",
  maxDriftMs = DEFAULT_MAX_DRIFT_MS,
  fields = ROW_FIELDS,
  replica: Class = DocumentReplica,
  broken,
}: DocumentAdapterOptions = {}): DocumentAdapter {
  return {
    name,
    style: "immutable",
    fields,
    encodings: [{ name: "state", kind: "full" }],
    codec: {
      encode: encodeState,
      decode: (text) => decodeState(text as string) as DocumentMessage,
    },
    hlc: { maxDriftMs, messageStamp: ({ stamp }) => stamp },
    broken,
    create: (context) => new Class(context, maxDriftMs, undefined),
    load: (saved, context) => new Class(context, maxDriftMs, saved),
  };
}

export const adapterOptions = {
  ...FIELD_OPTION,
  maxDriftMs: "How far, in ms, a message's timestamp may be ahead before the message is refused",
};

export function createAdapter(options: Readonly<Record<string, unknown>>): DocumentAdapter {
  const { maxDriftMs } = options;
  const fields = selectFields(options, ROW_FIELDS);
  if (maxDriftMs === undefined) return documentAdapter({ fields });
  if (typeof maxDriftMs === "number" && maxDriftMs >= 0) return documentAdapter({ fields, maxDriftMs });
  throw new TypeError(`maxDriftMs is ${JSON.stringify(maxDriftMs)}. Give a number of milliseconds, such as 300000.`);
}

/**
 * The conflict policy that gives each part of a row its own CRDT, as Redis Enterprise Active-Active and Riak's data
 * types do.
 */
export const crdtDocument = (): DocumentAdapter =>
  documentAdapter({
    name: "crdt-document",
  });

export const crdts = { "crdt-document": { createAdapter: crdtDocument } };
