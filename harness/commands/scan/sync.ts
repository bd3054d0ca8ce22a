// Suggests `harness converge` for code that synchronizes replicas.
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { listSpecifiers } from "../../lock/call/imports.ts";
import { packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { isUnchangedExample } from "../templates/recognize.ts";
import { findCrdts } from "./crdts.ts";
import type { Package, Suggestion } from "./project.ts";

/** The libraries that show that a package syncs, each with the closest of Holdfast's examples. */
const EXAMPLES: Readonly<Record<string, string>> = {
  yjs: "sync-websocket",
  "@automerge/automerge": "sync-websocket",
  "@automerge/automerge-repo": "sync-websocket",
  "loro-crdt": "sync-websocket",
  tinybase: "sync-websocket",
  replicache: "sync-push-pull",
  rxdb: "sync-push-pull",
  pouchdb: "sync-push-pull",
  "@nozbe/watermelondb": "sync-push-pull",
};
/** Matches a client that queues its own changes until it syncs. */
const OWN_SYNC =
  /^(?=.*\b(outbox|pending(Changes|Mutations|Ops)|syncQueue)\b)(?=.*\b(localStorage|indexedDB|dexie|idb)\b)/is;

export function findSyncCode(owner: Package): Suggestion[] {
  const sources = owner.sources.filter(({ isTest }) => !isTest);
  const converge = (crdt: string) => formatRerunCommand("converge", { crdt });
  const ready = owner.sources.filter(
    ({ path, text }) => /\bdefine(Replicas|Crdt)\(/.test(text) && !isUnchangedExample(path),
  );
  if (ready.length > 0)
    return ready.map((file) => ({
      title: "A test of replicas",
      file,
      owner,
      command: converge(`./${file.name}`),
      notes: [],
    }));
  const findLibrary = (text: string) =>
    listSpecifiers(text)
      .map(packageNameOf)
      .find((name) => Object.hasOwn(EXAMPLES, name));
  const file =
    sources.find(({ text }) => findLibrary(text)) ??
    sources.find(({ name, text }) => /sync/i.test(name.replace(/async/gi, "")) && OWN_SYNC.test(text));
  const crdts = findCrdts(owner);
  if (!file) return crdts;
  const library = findLibrary(file.text);
  const example = `node_modules/holdfast/examples/${library === undefined ? "outbox" : EXAMPLES[library]}`;
  return [
    {
      title: library === undefined ? "Sync code" : `Sync code that uses ${library}`,
      file,
      owner,
      command: converge("./my-replicas.ts"),
      notes: [`First import your client and server in my-replicas.ts, which harness init writes. Follow ${example}.`],
    },
    ...crdts,
  ];
}
