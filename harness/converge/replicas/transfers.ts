// Sync methods in which Holdfast transfers the data itself: whole states, and Yjs, Automerge or Loro documents.
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import type { ReplicasDefinition } from "../../contracts/replicas.ts";
import { typeScriptLoader } from "../../core/load-module.ts";
import { isPromise } from "../task.ts";
import type { StateTransfer } from "./application.ts";
import { copyMessage } from "./copy.ts";

/** Like `promise.then(next)`, but calls `next` synchronously if the value is not a promise. */
export const andThen = <Value>(value: unknown, next: (value: Value) => unknown): unknown =>
  isPromise(value) ? value.then(next as (value: unknown) => unknown) : next(value as Value);

export async function loadTransfer(definition: ReplicasDefinition, path: string): Promise<StateTransfer | undefined> {
  const { yjs, automerge, loro, state } = definition;
  if (yjs) return createYjsTransfer(yjs, await importFromUserProject("yjs", path));
  if (automerge) return createAutomergeTransfer(automerge, await importFromUserProject("@automerge/automerge", path));
  if (loro) return createLoroTransfer(loro);
  return (
    state && {
      member: "state",
      displayName: "state",
      isOpaque: false,
      read: (app) => andThen(definition.state!(app), copyMessage),
      merge: (app, theirs) => definition.merge!(app, copyMessage(theirs)),
    }
  );
}

/**
 * Imports the same build (CommonJS or ESM) of a package as the user's application, because the other build would fail
 * `instanceof` checks on its documents.
 */
async function importFromUserProject<Library>(name: string, path: string): Promise<Library> {
  const load = createRequire(path);
  if (load.resolve(name) in load.cache) return load(name);
  return await import((await typeScriptLoader()).esmResolve(name, { parentURL: pathToFileURL(path) }));
}

type DocumentGetter = (app: unknown) => unknown;

function createYjsTransfer(find: DocumentGetter, Y: typeof import("yjs")): StateTransfer {
  type Doc = InstanceType<typeof Y.Doc>;
  const version = (app: unknown) => andThen<Doc>(find(app), Y.encodeStateVector);
  const read = (app: unknown, since?: unknown) =>
    andThen<Doc>(find(app), (doc) => Y.encodeStateAsUpdate(doc, since as Uint8Array));
  return {
    member: "yjs",
    displayName: "Yjs update",
    isOpaque: true,
    prepare: (app) =>
      andThen(find(app), (doc) => {
        if (doc instanceof Y.Doc) return;
        throw new TypeError(
          "clientID" in Object(doc)
            ? 'The Y.Doc comes from a different copy of Yjs than the "yjs" package that this file resolves. Install only one copy, or implement `state` and `merge` with your copy'
            : "`yjs` must return the Y.Doc of the application",
        );
      }),
    version,
    read,
    library: { save: read, savedAs: "Y.encodeStateAsUpdate()", version, read },
    // Apply the update with the origin "remote", as Yjs providers do, so that it stays out of the local undo history.
    merge: (app, update) => andThen<Doc>(find(app), (doc) => Y.applyUpdate(doc, update as Uint8Array, "remote")),
  };
}

function createLoroTransfer(find: DocumentGetter): StateTransfer {
  type Doc = import("loro-crdt").LoroDoc;
  return {
    member: "loro",
    displayName: "Loro update",
    isOpaque: true,
    prepare: (app) =>
      andThen<Doc | undefined>(find(app), (doc) => {
        if (typeof doc?.import !== "function") throw new TypeError("`loro` must return the LoroDoc of the application");
      }),
    read: (app) => andThen<Doc>(find(app), (doc) => doc.export({ mode: "update" })),
    merge: (app, update) => andThen<Doc>(find(app), (doc) => doc.import(update as Uint8Array)),
    library: {
      save: (app) => andThen<Doc>(find(app), (doc) => doc.export({ mode: "snapshot" })),
      savedAs: "a Loro snapshot",
      version: (app) => andThen<Doc>(find(app), (doc) => doc.oplogVersion()),
      read: (app, from) =>
        andThen<Doc>(find(app), (doc) => doc.export({ mode: "update", from: from as ReturnType<Doc["oplogVersion"]> })),
    },
  };
}

/** The methods of automerge-repo's `DocHandle` that Holdfast calls. */
interface AutomergeHandle {
  doc(): unknown;
  update(change: (doc: object) => object): void;
}

/**
 * Returns a handle through which a merge can replace the application's Automerge document, which is immutable. It is
 * either the user's `DocHandle`, or a wrapper around the property that holds the document.
 */
function findAutomergeHandle(app: unknown, found: unknown): AutomergeHandle {
  if (typeof (found as AutomergeHandle | undefined)?.update === "function") return found as AutomergeHandle;
  const owner = app as Record<string, object>;
  const key = Object.keys(owner).find((name) => owner[name] === found);
  if (key === undefined)
    throw new TypeError(
      "`automerge` must return a DocHandle, or a property of the application, as in (app) => app.doc",
    );
  return { doc: () => found, update: (change) => Object.assign(owner, { [key]: change(owner[key]!) }) };
}

function createAutomergeTransfer(
  find: DocumentGetter,
  automerge: typeof import("@automerge/automerge"),
): StateTransfer {
  const use = (app: unknown, work: (handle: AutomergeHandle) => unknown) =>
    andThen(find(app), (found) => work(findAutomergeHandle(app, found)));
  const readDoc = (app: unknown, read: (doc: object) => unknown) => use(app, (handle) => andThen(handle.doc(), read));
  // Heads that the sender has never seen tell it nothing, so a version lists the receiver's earlier heads too.
  const pastHeads = new WeakMap<object, string[][]>();
  return {
    member: "automerge",
    displayName: "Automerge document",
    isOpaque: true,
    prepare: (app) => use(app, () => {}),
    read: (app) => readDoc(app, automerge.getAllChanges),
    library: {
      save: (app) => readDoc(app, automerge.save),
      savedAs: "Automerge.save()",
      version: (app) =>
        readDoc(app, (doc) => {
          const versions = pastHeads.getOrInsert(app as object, []);
          versions.push(automerge.getHeads(doc));
          return versions;
        }),
      read: (app, versions) =>
        readDoc(app, (doc) => {
          const known = (versions as string[][]).findLast((heads) => automerge.hasHeads(doc, heads));
          return automerge.getChanges(automerge.view(doc, known ?? []), doc);
        }),
    },
    merge: (app, changes) =>
      use(app, (handle) => handle.update((doc) => automerge.applyChanges(doc, changes as Uint8Array[])[0])),
  };
}
