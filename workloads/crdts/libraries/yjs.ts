import type { Transaction } from "yjs";
import type {
  CrdtAdapter,
  Encoding,
  ExportRequest,
  PackageSource,
  Replica,
  ReplicaContext,
} from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { importPackage } from "../../load-package.ts";
import { FIELD_OPTION, isOn, LIST_FIELD, mapField, selectFields, TEXT_FIELD } from "./fields.ts";

type Yjs = typeof import("yjs");

const NOTHING_TO_UNDO = "NOTHING_TO_UNDO";

/** One or more Yjs updates, in the V1 or V2 encoding. */
interface YjsMessage {
  readonly format: 1 | 2;
  readonly updates: readonly Uint8Array[];
}

interface YjsSaved {
  readonly document: Uint8Array;
  /** The Yjs update for each of this replica's local operations, or undefined for a no-op. */
  readonly own: readonly (Uint8Array | undefined)[];
}

/**
 * A Yjs document's version: its state vector, and its delete set (`seen`). The vector alone is not enough, because it
 * does not cover deletions.
 */
interface YjsVersion {
  readonly vector: Uint8Array;
  readonly seen: string;
}

type Context = ReplicaContext<YjsSaved>;

class YjsReplica implements Replica<YjsMessage, YjsSaved, YjsVersion> {
  private readonly yjs: Yjs;
  private readonly document: InstanceType<Yjs["Doc"]>;
  private readonly map: InstanceType<Yjs["Map"]>;
  private readonly list: InstanceType<Yjs["Array"]>;
  private readonly text: InstanceType<Yjs["Text"]>;
  private readonly own: (Uint8Array | undefined)[];
  private lastUpdate: Uint8Array | undefined;
  /** Created only when undo is tested, because an undo manager slows down every transaction. */
  private undoManager: InstanceType<Yjs["UndoManager"]> | undefined;
  private readonly undoable: ConstructorParameters<Yjs["UndoManager"]>[0];
  private shown: unknown;
  private known: YjsVersion | undefined;

  constructor(yjs: Yjs, context: Context, saved: YjsSaved | undefined, undoesKeys: boolean) {
    this.yjs = yjs;
    // Pass a guid, because generating a random one is the slowest part of creating a Y.Doc.
    this.document = new yjs.Doc({ guid: context.id });
    this.map = this.document.getMap("map");
    this.list = this.document.getArray("list");
    this.text = this.document.getText("text");
    this.undoable = [this.list, this.text, ...(undoesKeys ? [this.map] : [])];
    if (saved !== undefined) yjs.applyUpdate(this.document, saved.document);
    // Set `clientID` only after loading. Yjs picks a new id if a document receives operations that carry its own id.
    this.document.clientID = context.number;
    this.own = [...(saved?.own ?? [])];
    this.document.on("afterTransaction", (transaction) => {
      // A duplicate update changes nothing, so the cached value stays valid.
      if (!changedSomething(transaction)) return;
      this.shown = undefined;
      this.known = undefined;
    });
  }

  private readonly keepUpdate = (update: Uint8Array): void => {
    this.lastUpdate = update;
  };

  apply(operation: Operation): string | undefined {
    this.lastUpdate = undefined;
    const isUndo = operation.kind === "undo";
    if (isUndo && this.undoManager === undefined) {
      this.undoManager = new this.yjs.UndoManager(this.undoable, { captureTimeout: 0 });
      return NOTHING_TO_UNDO;
    }
    // Listen only during local operations. With a listener attached, Yjs also encodes an update for every remote
    // transaction.
    this.document.on("update", this.keepUpdate);
    try {
      if (!isUndo) this.change(operation);
      else if (this.undoManager!.undo() === null) return NOTHING_TO_UNDO;
    } finally {
      this.document.off("update", this.keepUpdate);
    }
    this.own.push(this.lastUpdate);
    return undefined;
  }

  export(encoding: string, { since, from, to }: ExportRequest<YjsVersion>): YjsMessage | undefined {
    const { yjs, document } = this;
    switch (encoding) {
      case "update-v1":
        return { format: 1, updates: [yjs.encodeStateAsUpdate(document)] };
      case "update-v2":
        return { format: 2, updates: [yjs.encodeStateAsUpdateV2(document)] };
      case "diff-v1":
        return { format: 1, updates: [yjs.encodeStateAsUpdate(document, since?.vector)] };
      case "diff-v2":
        return { format: 2, updates: [yjs.encodeStateAsUpdateV2(document, since?.vector)] };
      case "diff-of-update": {
        const whole = yjs.encodeStateAsUpdate(document);
        return { format: 1, updates: [since === undefined ? whole : yjs.diffUpdate(whole, since.vector)] };
      }
    }
    const updates = this.own.slice(from, to).filter((update) => update !== undefined);
    if (encoding === "own-updates" || updates.length === 0) return { format: 1, updates };
    const merged = yjs.mergeUpdates(updates);
    if (encoding === "own-merged") return { format: 1, updates: [merged] };
    return { format: 2, updates: [yjs.convertUpdateFormatV1ToV2(merged)] };
  }

  receive({ format, updates }: YjsMessage): string | undefined {
    const apply = format === 1 ? this.yjs.applyUpdate : this.yjs.applyUpdateV2;
    // The transaction needs an origin, because the undo manager treats changes without an origin as local.
    for (const update of updates) apply(this.document, update, "peer");
    return undefined;
  }

  value(): unknown {
    this.shown ??= {
      map: this.showMap(),
      list: this.list.toArray(),
      text: this.text.toString(),
    };
    return this.shown;
  }

  save(): YjsSaved {
    return { document: this.yjs.encodeStateAsUpdate(this.document), own: [...this.own] };
  }

  version(): YjsVersion {
    this.known ??= { vector: this.yjs.encodeStateVector(this.document), seen: this.describeSeen() };
    return this.known;
  }

  private change(operation: Operation): void {
    const { kind, field, key, value, index } = operation;
    if (kind === "set") this.map.set(key, value);
    else if (kind === "delete") this.map.delete(key);
    else if (field === "list") {
      if (kind === "insert") this.list.insert(index, [value]);
      else this.list.delete(index, 1);
    } else if (kind === "insert") this.text.insert(index, String(value));
    else this.text.delete(index, 1);
  }

  private showMap(): Map<string, unknown> {
    const shown = new Map<string, unknown>();
    this.map.forEach((value, key) => {
      shown.set(key, value);
    });
    return shown;
  }

  /** Serializes the Yjs document's delete set, which lists its deleted items. */
  private describeSeen(): string {
    const { clients } = this.yjs.createDeleteSetFromStructStore(this.document.store);
    return clients.size === 0 ? "[]" : JSON.stringify([...clients].sort(([a], [b]) => a - b));
  }
}

function changedSomething({ deleteSet, beforeState, afterState }: Transaction): boolean {
  if (deleteSet.clients.size > 0) return true;
  for (const [client, clock] of afterState) if (beforeState.get(client) !== clock) return true;
  return false;
}

const SECOND_FORMAT: readonly Encoding[] = [
  { name: "update-v2", kind: "full" },
  { name: "diff-v2", kind: "delta" },
];
/** The encodings that Yjs computes directly from binary updates, without a Y.Doc. */
const WITHOUT_DOCUMENT: readonly Encoding[] = [
  { name: "diff-of-update", kind: "delta" },
  { name: "own-merged", kind: "operations" },
];
const CONVERTED: readonly Encoding[] = [{ name: "own-merged-v2", kind: "operations" }];

export const adapterOptions = {
  ...FIELD_OPTION,
  keepsKeys:
    "true: fail if a Y.Map key disappears while updates are missing. Every Yjs version does this: https://github.com/yjs/yjs/issues/591",
  undoesKeys: "true: also test undo on the Y.Map. Yjs 13.6 does not restore a key that was deleted and set again",
};

export async function createAdapter(
  options: Readonly<Record<string, unknown>>,
  source?: PackageSource,
): Promise<CrdtAdapter<YjsMessage, YjsSaved, YjsVersion>> {
  const undoesKeys = isOn(options, "undoesKeys");
  // Import Yjs as an ES module. Its CommonJS build calls lib0 through getters, which costs a tenth of the run time.
  const yjs = await importPackage<Yjs>({ name: "yjs", version: "13.6.33" }, source);
  return {
    name: "yjs",
    style: "mutable",
    fields: selectFields(options, [
      { ...mapField(), mayVanish: !isOn(options, "keepsKeys"), undo: undoesKeys },
      { ...LIST_FIELD, undo: true, mayInterleave: "never" },
      { ...TEXT_FIELD, undo: true, mayInterleave: "never" },
    ]),
    encodings: [
      { name: "update-v1", kind: "full" },
      { name: "diff-v1", kind: "delta" },
      { name: "own-updates", kind: "operations" },
      // Skip the encodings that the installed Yjs version lacks.
      ...(yjs.encodeStateAsUpdateV2 === undefined ? [] : SECOND_FORMAT),
      ...(yjs.diffUpdate === undefined ? [] : WITHOUT_DOCUMENT),
      ...(yjs.convertUpdateFormatV1ToV2 === undefined ? [] : CONVERTED),
    ],
    // When updates are missing, Yjs applies what it can: an operation waits only for its client's earlier ones and for
    // its neighbouring items.
    underGaps: "partial",
    exportsPending: true,
    create: (context) => new YjsReplica(yjs, context, undefined, undoesKeys),
    load: (saved, context) => new YjsReplica(yjs, context, saved, undoesKeys),
  };
}
