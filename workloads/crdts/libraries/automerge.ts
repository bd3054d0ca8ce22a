import type { Change, Counter, Doc, Heads, SyncMessage, SyncState } from "@automerge/automerge";
import type {
  CrdtAdapter,
  Encoding,
  ExportRequest,
  PackageSource,
  Replica,
  ReplicaContext,
} from "../../../harness/contracts/crdt-adapter.ts";
import { DEFAULT_ELEMENTS, DEFAULT_KEYS, type Operation } from "../../../harness/contracts/crdt-fields.ts";
import { loadPackage } from "../../load-package.ts";
import { COUNTER_FIELD, FIELD_OPTION, isOn, LIST_FIELD, mapField, selectFields, TEXT_FIELD } from "./fields.ts";

type Automerge = typeof import("@automerge/automerge");

interface Content extends Record<string, unknown> {
  map: Record<string, unknown>;
  multi: Record<string, unknown>;
  list: unknown[];
  text: string;
  count: Counter;
  set: Record<string, number>;
}

type AutomergeMessage =
  | { readonly kind: "document"; readonly bytes: Uint8Array }
  | { readonly kind: "changes"; readonly changes: readonly Uint8Array[] }
  | { readonly kind: "sync"; readonly messages: readonly Uint8Array[] };

interface AutomergeSaved {
  readonly document: Uint8Array;
  /** The encoded Automerge change for each of this replica's local operations. */
  readonly own: readonly (Uint8Array | undefined)[];
}

type Context = ReplicaContext<AutomergeSaved>;

class AutomergeReplica implements Replica<AutomergeMessage, AutomergeSaved, Heads> {
  private readonly automerge: Automerge;
  private readonly context: Context;
  private readonly own: (Uint8Array | undefined)[];
  private document: Doc<Content>;
  private shown: unknown;

  constructor(automerge: Automerge, context: Context, { document, own }: AutomergeSaved) {
    this.automerge = automerge;
    this.context = context;
    this.document = automerge.load(document, { actor: actorId(context.number) });
    this.own = [...own];
  }

  apply(operation: Operation): string | undefined {
    if (operation.kind === "set" && operation.value === undefined) return "UNDEFINED_REFUSED";
    if (operation.key === "__proto__" || operation.element === "__proto__") return "KEY_REFUSED";
    const { automerge } = this;
    const time = Math.floor(this.context.clock.now() / 1000);
    const before = this.document;
    const changed = automerge.change(before, { time }, (draft) => change(automerge, draft, operation));
    // Removing an absent element produces no Automerge change. Record an empty one, so that peers still learn the
    // operation's causal history.
    this.document = changed === before ? automerge.emptyChange(before, { time }) : changed;
    this.own.push(automerge.getLastLocalChange(this.document));
    this.shown = undefined;
    return undefined;
  }

  export(encoding: string, { since, from, to }: ExportRequest<Heads>): AutomergeMessage | undefined {
    const { automerge, document } = this;
    switch (encoding) {
      case "save":
        return this.exportWhole();
      case "changes":
        return { kind: "changes", changes: automerge.getAllChanges(document) };
      case "sync":
      case "sync-v1":
        return this.exportSync([]);
      case "own-changes":
        return { kind: "changes", changes: this.own.slice(from, to).filter((made) => made !== undefined) };
    }
    return this.exportSince(encoding, [...(since ?? [])]);
  }

  /**
   * Exports the changes since the peer's heads. Returns undefined if any head is unknown here, because Automerge would
   * ignore it and export too much.
   */
  private exportSince(encoding: string, since: Heads): AutomergeMessage | undefined {
    const { automerge, document } = this;
    if (since.some((head) => automerge.inspectChange(document, head) === null)) return undefined;
    switch (encoding) {
      case "changes-since":
        return { kind: "changes", changes: automerge.getChangesSince(document, since) };
      case "save-since":
        return { kind: "document", bytes: automerge.saveSince(document, since) };
    }
    return this.exportSync(since);
  }

  receive(message: AutomergeMessage): string | undefined {
    const { automerge } = this;
    if (message.kind === "document") this.document = automerge.loadIncremental(this.document, message.bytes);
    else if (message.kind === "changes") [this.document] = automerge.applyChanges(this.document, [...message.changes]);
    else this.receiveSync(message.messages);
    this.shown = undefined;
    return undefined;
  }

  value(): unknown {
    this.shown ??= this.show();
    return this.shown;
  }

  save(): AutomergeSaved {
    return { document: this.automerge.save(this.document), own: [...this.own] };
  }

  version(): Heads {
    return [...this.automerge.getHeads(this.document)].sort();
  }

  private show(): unknown {
    const { map, multi, list, text, count, set } = this.document;
    return {
      map: new Map(Object.entries(map)),
      multi: new Map(Object.keys(multi).map((key) => [key, this.valuesOf(key)])),
      list: [...list],
      text,
      count: count.value,
      set: Object.keys(set).sort(),
    };
  }

  /** Returns all concurrent values of a multi-value register. */
  private valuesOf(key: string): unknown[] {
    const conflicts = this.automerge.getConflicts(this.document.multi, key);
    if (conflicts === undefined) return [this.document.multi[key]];
    // Sort by operation id, because Automerge versions list conflicts in different orders.
    return Object.keys(conflicts)
      .sort()
      .map((id) => conflicts[id]);
  }

  /**
   * Exports through Automerge's sync protocol. That may send the whole document, including buffered changes, which is
   * more than the other encodings contain. In that case this falls back to a plain list of changes.
   */
  private exportSync(since: Heads): AutomergeMessage {
    const { automerge, document } = this;
    const messages = syncMessages(automerge, document, since);
    const mayBeWhole = since.length === 0 && !this.isWaiting;
    if (mayBeWhole || !bringsWholeDocument(automerge, messages)) return { kind: "sync", messages };
    const changes =
      since.length === 0 ? automerge.getAllChanges(document) : automerge.getChangesSince(document, [...since]);
    return { kind: "changes", changes };
  }

  /**
   * Exports the whole document. Avoids `save` while changes are buffered for missing dependencies, because the other
   * encodings omit those.
   */
  private exportWhole(): AutomergeMessage {
    const { automerge, document } = this;
    if (!this.isWaiting) return { kind: "document", bytes: automerge.save(document) };
    if (automerge.saveSince === undefined) return { kind: "changes", changes: automerge.getAllChanges(document) };
    return { kind: "document", bytes: automerge.saveSince(document, []) };
  }

  /** Whether the document has buffered changes whose dependencies have not arrived. */
  private get isWaiting(): boolean {
    return this.automerge.getMissingDeps(this.document, []).length > 0;
  }

  private receiveSync(messages: readonly Uint8Array[]): void {
    let state: SyncState = this.automerge.initSyncState();
    for (const message of messages) {
      [this.document, state] = this.automerge.receiveSyncMessage(this.document, state, message as SyncMessage);
    }
  }
}

/** Formats a replica's number as an Automerge actor id, which must be hexadecimal. */
const actorId = (number: number) => number.toString(16).padStart(32, "0");
const GENESIS_ACTOR = "f".repeat(32);
function change(automerge: Automerge, draft: Content, operation: Operation): void {
  const { kind, field, key, value, element, amount, index, number } = operation;
  switch (kind) {
    case "set":
      (field === "map" ? draft.map : draft.multi)[key] = value;
      break;
    case "delete":
      delete (field === "map" ? draft.map : draft.multi)[key];
      break;
    case "add":
      // Write a unique value, because Automerge records no operation when the same value is written again.
      draft.set[element] = number;
      break;
    case "remove":
      delete draft.set[element];
      break;
    case "increment":
      draft.count.increment(amount);
      break;
    case "insert":
      if (field === "list") draft.list.splice(index, 0, value);
      else automerge.splice(draft, ["text"], index, 0, String(value));
      break;
    case "erase":
      if (field === "list") draft.list.splice(index, 1);
      else automerge.splice(draft, ["text"], index, 1);
  }
}

function takesEmptyKeys(automerge: Automerge): boolean {
  try {
    automerge.change(automerge.init<Record<string, number>>(), (draft) => {
      draft[""] = 0;
    });
    return true;
  } catch {
    return false;
  }
}

/**
 * Names the sync message format of this Automerge version. Real peers negotiate a format, but here the sender simulates
 * its peer. With distinct names, a mix of old and new versions has no sync encoding in common, and skips it.
 */
function syncEncodingOf(automerge: Automerge): string {
  const [, message] = automerge.generateSyncMessage(automerge.init(), automerge.initSyncState());
  return message !== null && "supportedCapabilities" in automerge.decodeSyncMessage(message) ? "sync" : "sync-v1";
}

/**
 * Creates the initial document from which all replicas start. Maps and lists that replicas created separately would
 * conflict instead of merging.
 */
function makeGenesis(automerge: Automerge): AutomergeSaved {
  const empty = automerge.init<Content>({ actor: GENESIS_ACTOR });
  const made = automerge.change(empty, { time: 0 }, (draft) => {
    Object.assign(draft, {
      map: {},
      multi: {},
      list: [],
      text: "",
      count: new automerge.Counter(0),
      set: {},
    });
  });
  return { document: automerge.save(made), own: [] };
}

const SINCE_ENCODINGS: readonly Encoding[] = [
  { name: "changes-since", kind: "delta" },
  { name: "save-since", kind: "delta" },
  { name: "sync-since", kind: "delta" },
];

/**
 * Returns the Automerge API in which strings are collaborative text. Before version 3, it is in the `next` or
 * `unstable` namespace.
 */
function withTexts(automerge: Automerge): Automerge {
  const { next, unstable } = automerge as unknown as Partial<Record<"next" | "unstable", Automerge>>;
  return automerge.splice === undefined ? (next ?? unstable ?? automerge) : automerge;
}

export const adapterOptions = {
  ...FIELD_OPTION,
  keepsPassages:
    "true: text that two users type at the same position must not be interleaved, even if they type backwards. Automerge 3.6 interleaves it",
};

export function createAdapter(
  options: Readonly<Record<string, unknown>>,
  source?: PackageSource,
): CrdtAdapter<AutomergeMessage, AutomergeSaved, Heads> {
  const wanted = { name: "@automerge/automerge", version: "3.6.0", ...source };
  const automerge = withTexts(loadPackage<Automerge>(wanted, source && [source.from]));
  // Skip the features that the installed Automerge lacks, as versions before 2.2 do.
  const keys = DEFAULT_KEYS.filter((key) => key !== "__proto__" && (key !== "" || takesEmptyKeys(automerge)));
  const mayInterleave = isOn(options, "keepsPassages") ? "never" : "backwards";
  const hasSince = [automerge.getChangesSince, automerge.saveSince, automerge.inspectChange].every(Boolean);
  return {
    name: "automerge",
    style: "mutable",
    fields: selectFields(options, [
      mapField(keys),
      { name: "multi", type: "map", keys: ["a", "b"], conflict: "multi-value", values: [] },
      { ...LIST_FIELD, mayInterleave },
      { ...TEXT_FIELD, mayInterleave },
      COUNTER_FIELD,
      {
        name: "set",
        type: "set",
        conflict: "add-wins",
        elements: DEFAULT_ELEMENTS.filter((key) => key !== "__proto__" && (key !== "" || keys.includes(""))),
      },
    ]),
    encodings: [
      { name: "save", kind: "full" },
      { name: "changes", kind: "full" },
      { name: syncEncodingOf(automerge), kind: "full" },
      ...(hasSince ? SINCE_ENCODINGS : []),
      { name: "own-changes", kind: "operations" },
    ],
    underGaps: "buffered",
    genesis: () => makeGenesis(automerge),
    canon: (value) => (Object.is(value, -0) ? 0 : value),
    create: (context) => new AutomergeReplica(automerge, context, context.genesis ?? makeGenesis(automerge)),
    load: (saved, context) => new AutomergeReplica(automerge, context, saved),
  };
}

const PEER_ACTOR = "e".repeat(32);

/**
 * Runs Automerge's sync protocol against a peer with the heads `since`, and returns the messages that `document` sends.
 * The peer is simulated by a document that has only the changes common to both.
 */
function syncMessages<Content>(automerge: Automerge, document: Doc<Content>, since: Heads): SyncMessage[] {
  const apart = { actor: PEER_ACTOR };
  let ours = automerge.clone(document, apart);
  let [theirs] = automerge.applyChanges(automerge.init<Content>(apart), inCommon(automerge, document, since));
  let ourState: SyncState = automerge.initSyncState();
  let theirState: SyncState = automerge.initSyncState();
  const said: SyncMessage[] = [];
  for (;;) {
    const question: [SyncState, SyncMessage | null] = automerge.generateSyncMessage(ours, ourState);
    ourState = question[0];
    if (question[1] !== null) {
      said.push(question[1]);
      [theirs, theirState] = automerge.receiveSyncMessage(theirs, theirState, question[1]);
    }
    const answer: [SyncState, SyncMessage | null] = automerge.generateSyncMessage(theirs, theirState);
    theirState = answer[0];
    if (answer[1] !== null) [ours, ourState] = automerge.receiveSyncMessage(ours, ourState, answer[1]);
    if (question[1] === null && answer[1] === null) return said;
  }
}

/**
 * Whether Automerge's sync protocol sent the whole document, which it does if that is cheaper than sending the missing
 * changes.
 */
function bringsWholeDocument(automerge: Automerge, messages: readonly SyncMessage[]): boolean {
  return messages.some((message) =>
    automerge.decodeSyncMessage(message).changes.some((chunk) => chunk[CHUNK_TYPE_AT] === DOCUMENT_CHUNK),
  );
}

/**
 * The byte offset of an Automerge chunk's type, after the magic bytes and the checksum.
 * See https://automerge.org/automerge-binary-format-spec/#chunk-container-layout
 */
const CHUNK_TYPE_AT = 8;
const DOCUMENT_CHUNK = 0;

function inCommon<Content>(automerge: Automerge, document: Doc<Content>, since: Heads): Change[] {
  if (since.length === 0) return [];
  const known = since.filter((head) => automerge.inspectChange(document, head) !== null);
  const lacking = new Set(automerge.getChangesSince(document, known).map(asKey));
  return automerge.getAllChanges(document).filter((change) => !lacking.has(asKey(change)));
}

const asKey = (bytes: Uint8Array) => Buffer.from(bytes).toString("latin1");
