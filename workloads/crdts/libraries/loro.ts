import type {
  ExportMode,
  JsonSchema,
  LoroDoc,
  LoroMovableList,
  LoroTree,
  PeerID,
  TreeID,
  UndoManager,
  VersionVector,
} from "loro-crdt";
import type {
  CrdtAdapter,
  Encoding,
  ExportRequest,
  PackageSource,
  Replica,
  ReplicaContext,
} from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { loadPackage } from "../../load-package.ts";
import { COUNTER_FIELD, FIELD_OPTION, LIST_FIELD, mapField, selectFields, TEXT_FIELD } from "./fields.ts";

type Loro = typeof import("loro-crdt");

type LoroMessage =
  | { readonly kind: "bytes"; readonly bytes: Uint8Array }
  | { readonly kind: "shallow"; readonly bytes: Uint8Array; readonly start: LoroVersion }
  | { readonly kind: "json"; readonly json: string };

/** A Loro version vector: pairs of peer id and operation count, sorted by peer. */
type LoroVersion = readonly (readonly [PeerID, number])[];

interface LoroSaved {
  readonly snapshot: Uint8Array;
  /**
   * Updates that are buffered for missing dependencies. They are saved separately, because Loro's snapshots omit them.
   */
  readonly pending: Uint8Array | undefined;
  /** For each local test operation, the value of Loro's own operation counter after it. */
  readonly ends: readonly number[];
}

type Context = ReplicaContext<LoroSaved>;

/**
 * A Loro commit origin that the undo manager is told to ignore. It marks tree operations, so that they are never
 * undone.
 */
const NOT_UNDONE = "not-undone";

/** The special values to test. NaN is excluded, because Loro's JSON encodings turn it into null. */
const VALUES: readonly unknown[] = [-0, undefined, null, "", [], {}];

class LoroReplica implements Replica<LoroMessage, LoroSaved, LoroVersion> {
  private readonly loro: Loro;
  private readonly document: LoroDoc;
  private readonly peer: PeerID;
  private readonly ends: number[];
  private readonly context: Context;
  /** Loro's undo manager, which is created only when undo is tested. */
  private undoManager: UndoManager | undefined;
  private shown: unknown;
  private known: LoroVersion | undefined;

  constructor(loro: Loro, context: Context, saved: LoroSaved | undefined) {
    this.loro = loro;
    this.context = context;
    this.document = new loro.LoroDoc();
    this.peer = `${context.number}`;
    this.document.setPeerId(this.peer);
    this.ends = [...(saved?.ends ?? [])];
    if (saved === undefined) return;
    this.document.import(saved.snapshot);
    if (saved.pending !== undefined) this.document.import(saved.pending);
  }

  apply(operation: Operation): string | undefined {
    if (operation.kind === "undo") this.undo();
    else this.change(operation);
    const origin = operation.field === "tree" ? NOT_UNDONE : "";
    this.document.commit({ origin, timestamp: Math.floor(this.context.clock.now() / 1000) });
    this.forgetViews();
    const end = this.ownCount();
    // Loro records no operation for rewriting the same value, or for deleting something that is absent.
    if (end === (this.ends.at(-1) ?? 0)) return "NO_CHANGE";
    this.ends.push(end);
    return undefined;
  }

  export(encoding: string, { since, from, to }: ExportRequest<LoroVersion>): LoroMessage | undefined {
    const { document } = this;
    switch (encoding) {
      case "snapshot":
        return { kind: "bytes", bytes: document.export({ mode: "snapshot" }) };
      case "update":
        return { kind: "bytes", bytes: document.export({ mode: "update" }) };
      case "json":
        return { kind: "json", json: JSON.stringify(document.exportJsonUpdates()) };
      case "update-since":
        return { kind: "bytes", bytes: document.export({ mode: "update", from: this.vector(since ?? []) }) };
      case "json-since":
        return { kind: "json", json: JSON.stringify(document.exportJsonUpdates(this.vector(since ?? []))) };
      case "shallow-since":
        return this.exportShallow(since ?? []);
    }
    const start = from === 0 ? 0 : (this.ends[from - 1] ?? 0);
    const end = this.ends[to - 1] ?? start;
    if (end === start) return { kind: "bytes", bytes: document.export({ mode: "updates-in-range", spans: [] }) };
    const span = { id: { peer: this.peer, counter: start }, len: end - start };
    return { kind: "bytes", bytes: document.export({ mode: "updates-in-range", spans: [span] }) };
  }

  receive(message: LoroMessage): string | undefined {
    if (message.kind === "shallow" && !this.covers(message.start)) return "MISSING_HISTORY";
    if (message.kind === "json") this.document.importJsonUpdates(JSON.parse(message.json) as JsonSchema);
    else this.document.import(message.bytes);
    this.forgetViews();
    return undefined;
  }

  value(): unknown {
    if (this.shown !== undefined) return this.shown;
    const { document } = this;
    this.shown = {
      map: new Map(document.getMap("map").entries()),
      list: document.getList("list").toArray(),
      movable: document.getMovableList("movable").toArray(),
      text: document.getText("text").toString(),
      tree: pairsOf(document.getTree("tree").toJSON()),
      ...(document.getCounter === undefined ? {} : { count: document.getCounter("count").value }),
    };
    return this.shown;
  }

  save(): LoroSaved {
    const { document } = this;
    return {
      snapshot: document.export({ mode: "snapshot" }),
      pending: document.exportPendingUpdates?.(),
      ends: [...this.ends],
    };
  }

  version(): LoroVersion {
    this.known ??= [...this.document.oplogVersion().toJSON()].sort(([a], [b]) => Number(a) - Number(b));
    return this.known;
  }

  private undo(): void {
    if (this.undoManager !== undefined) this.undoManager.undo();
    else {
      const options = { mergeInterval: 0, excludeOriginPrefixes: [NOT_UNDONE] };
      this.undoManager = new this.loro.UndoManager(this.document, options);
    }
  }

  private change(operation: Operation): void {
    const { kind, field, key, value, amount, index } = operation;
    const { document } = this;
    if (kind === "set") document.getMap("map").set(key, value as never);
    else if (kind === "delete") document.getMap("map").delete(key);
    else if (kind === "increment") document.getCounter("count").increment(amount);
    else if (field === "tree") changeTree(document.getTree("tree"), operation);
    else if (field === "text") {
      if (kind === "insert") document.getText("text").insert(index, String(value));
      else document.getText("text").delete(index, 1);
    } else {
      const list = field === "list" ? document.getList("list") : document.getMovableList("movable");
      if (kind === "insert") list.insert(index, value as never);
      else if (kind === "erase") list.delete(index, 1);
      else (list as LoroMovableList).move(list.toArray().indexOf(value), index);
    }
  }

  /**
   * Exports a shallow snapshot: the state at the peer's version, plus the history since. Only a peer with all earlier
   * history can rely on importing it.
   */
  private exportShallow(since: LoroVersion): LoroMessage {
    const own = new Map(this.version());
    const start = since
      .map(([peer, count]) => [peer, Math.min(count, own.get(peer) ?? 0)] as const)
      .filter(([, count]) => count > 0);
    if (start.length === 0) return { kind: "bytes", bytes: this.document.export({ mode: "snapshot" }) };
    const frontiers = this.document.vvToFrontiers(this.vector(start));
    return { kind: "shallow", bytes: this.document.export({ mode: "shallow-snapshot", frontiers }), start };
  }

  private covers(version: LoroVersion): boolean {
    const own = new Map(this.version());
    return version.every(([peer, count]) => (own.get(peer) ?? 0) >= count);
  }

  private vector(version: LoroVersion): VersionVector {
    return new this.loro.VersionVector(new Map(version));
  }

  private ownCount(): number {
    return this.version().find(([peer]) => peer === this.peer)?.[1] ?? 0;
  }

  private forgetViews(): void {
    this.shown = undefined;
    this.known = undefined;
  }
}

/** A node of a Loro tree. `meta.name` is the name by which test operations refer to it. */
interface Node {
  id: TreeID;
  meta: { name: string };
  children: Node[];
}

const pairsOf = (nodes: readonly Node[], parent = ""): [string, string][] =>
  nodes.flatMap(({ meta, children }) => [[meta.name, parent], ...pairsOf(children, meta.name)]);

function idOf(nodes: readonly Node[], name: unknown): TreeID | undefined {
  for (const { id, meta, children } of nodes) {
    const found = meta.name === name ? id : idOf(children, name);
    if (found !== undefined) return found;
  }
  return undefined;
}

function changeTree(tree: LoroTree, { kind, value, parent }: Operation): void {
  const nodes: Node[] = tree.toJSON();
  const above = idOf(nodes, parent);
  if (kind === "insert") tree.createNode(above).data.set("name", value as never);
  else if (kind === "move") tree.move(idOf(nodes, value)!, above);
  else tree.delete(idOf(nodes, value)!);
}

const JSON_ENCODINGS: readonly Encoding[] = [
  { name: "json", kind: "full" },
  { name: "json-since", kind: "delta" },
];

export const adapterOptions = {
  ...FIELD_OPTION,
};

export function createAdapter(
  options: Readonly<Record<string, unknown>>,
  source?: PackageSource,
): CrdtAdapter<LoroMessage, LoroSaved, LoroVersion> {
  const wanted = { name: "loro-crdt", version: "1.21.4", ...source };
  const loro = loadPackage<Loro>(wanted, source && [source.from]);
  // Detect features, so that those missing from an older Loro version are skipped.
  const has = (name: keyof LoroDoc) => name in loro.LoroDoc.prototype;
  const canExport = (mode: ExportMode) => {
    try {
      new loro.LoroDoc().export(mode);
      return true;
    } catch {
      return false;
    }
  };
  return {
    name: "loro",
    style: "mutable",
    fields: selectFields(options, [
      { ...mapField(), values: VALUES, undo: true },
      { ...LIST_FIELD, undo: true, mayInterleave: "never" },
      { ...LIST_FIELD, name: "movable", moves: true, undo: true },
      { ...TEXT_FIELD, undo: true, mayInterleave: "never" },
      ...(has("getCounter") ? [{ ...COUNTER_FIELD, undo: true }] : []),
      { name: "tree", type: "tree" },
    ]),
    encodings: [
      { name: "snapshot", kind: "full" },
      { name: "update", kind: "full" },
      ...(has("exportJsonUpdates") ? JSON_ENCODINGS : []),
      { name: "update-since", kind: "delta" },
      ...(has("vvToFrontiers") ? [{ name: "shallow-since", kind: "delta" } satisfies Encoding] : []),
      ...(canExport({ mode: "updates-in-range", spans: [] })
        ? [{ name: "own-updates", kind: "operations" } satisfies Encoding]
        : []),
    ],
    underGaps: "buffered",
    persistsPending: has("exportPendingUpdates"),
    canon: (value) => (value === undefined ? null : Object.is(value, -0) ? 0 : value),
    create: (context) => new LoroReplica(loro, context, undefined),
    load: (saved, context) => new LoroReplica(loro, context, saved),
  };
}
