// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import type { CrdtAdapter, Replica, ReplicaContext } from "../../harness/contracts/crdt-adapter.ts";
import { ChunkRunner } from "../../harness/converge/threads/replica-worker.ts";

interface Write {
  readonly by: string;
  /** The write's sequence number within its replica, from 0. */
  readonly number: number;
  /** The write's Lamport timestamp. */
  readonly time: number;
  readonly wallMs: number;
  readonly key: string;
  readonly isDeleted: boolean;
  readonly value: unknown;
}
type Version = Readonly<Record<string, number>>;
interface Delta {
  readonly since: Version;
  readonly writes: readonly Write[];
}

interface Mistake {
  /** The number of missing earlier writes that a replica wrongly tolerates when it accepts a delta. */
  gap?: number;
  /** Deletions are forgotten after this time. */
  keptMs?: number;
}

const order = (a: Write, b: Write) => a.time - b.time || (a.by < b.by ? -1 : 1);

/**
 * A map CRDT stored as a log of writes, which sends only the writes that the receiver lacks. It is correct by default.
 */
function settings({ gap = 0, keptMs = Number.POSITIVE_INFINITY }: Mistake): CrdtAdapter<Delta, readonly Write[]> {
  const versionOf = (log: readonly Write[]): Version => {
    const version: Record<string, number> = {};
    for (const { by, number } of log) version[by] = Math.max(version[by] ?? 0, number + 1);
    return version;
  };
  const replica = (
    { id, clock }: ReplicaContext,
    saved: readonly Write[],
  ): Replica<Delta, readonly Write[], Version> => {
    let log = saved;
    return {
      apply({ kind, key, value }) {
        const time = 1 + Math.max(0, ...log.map((write) => write.time));
        const stamp = { by: id, number: versionOf(log)[id] ?? 0, time, wallMs: clock.now() };
        log = [...log, { ...stamp, key, isDeleted: kind === "delete", value }];
        return undefined;
      },
      version: () => versionOf(log),
      export: (_, { since = {} }) => ({ since, writes: log.filter(({ by, number }) => number >= (since[by] ?? 0)) }),
      receive({ since, writes }) {
        const version = versionOf(log);
        if (Object.entries(since).some(([by, count]) => count > (version[by] ?? 0) + gap)) return "GAP";
        log = [...log, ...writes.filter(({ by, number }) => number >= (version[by] ?? 0))];
        return undefined;
      },
      value() {
        const shown = new Map<string, unknown>();
        for (const { key, value, isDeleted, wallMs } of [...log].sort(order)) {
          if (!isDeleted) shown.set(key, value);
          else if (clock.now() - wallMs < keptMs) shown.delete(key);
        }
        return { settings: shown };
      },
      save: () => log,
    };
  };
  return {
    name: "settings",
    style: "immutable",
    fields: [{ name: "settings", type: "map", keys: ["theme", "language"], conflict: "any" }],
    encodings: [{ name: "delta", kind: "delta" }],
    create: (context) => replica(context, []),
    load: (saved, context) => replica(context, saved),
  };
}

test.each<[string, Mistake, boolean]>([
  ["nothing, if there is no mistake", {}, false],
  ["a delta that is accepted although one write before it is missing", { gap: 1 }, true],
  ["a deletion that is forgotten after thirty days", { keptMs: 30 * 86_400_000 }, true],
])("a search of 3,000 schedules on a delta CRDT finds %s", (_, mistake, isFound) => {
  const plan = { seed: 1, regions: undefined, ops: 60, mode: "fuzz" } as const;
  const { found } = new ChunkRunner(settings(mistake), plan).run({ first: 2_000, stride: 1, count: 3_000 });
  expect(Object.keys(found.counts).length > 0).toBe(isFound);
});

/** A set that keeps only the newest 200 tombstones. */
function prunedSet(): CrdtAdapter<Tags, Tags> {
  const prune = (removed: readonly string[]) => removed.slice(-200);
  const replica = ({ id }: ReplicaContext, saved: Tags): Replica<Tags, Tags> => {
    let tags = saved;
    return {
      apply({ kind, element, number }) {
        const { added, removed } = tags;
        if (kind === "add") {
          tags = { added: new Map(added).set(`${id}/${number}`, element), removed };
          return undefined;
        }
        const seen = [...added].flatMap(([tag, each]) => (each === element ? [tag] : []));
        const left = new Map([...added].filter(([tag]) => !seen.includes(tag)));
        tags = { added: left, removed: prune([...removed, ...seen]) };
        return undefined;
      },
      export: () => tags,
      receive({ added, removed }) {
        const gone = new Set([...tags.removed, ...removed]);
        const left = new Map([...tags.added, ...added].filter(([tag]) => !gone.has(tag)));
        tags = { added: left, removed: prune([...gone]) };
        return undefined;
      },
      value: () => ({ tags: new Set(tags.added.values()) }),
      save: () => tags,
    };
  };
  return {
    name: "pruned-set",
    style: "mutable",
    fields: [{ name: "tags", type: "set", conflict: "add-wins" }],
    encodings: [{ name: "state", kind: "full" }],
    create: (context) => replica(context, { added: new Map(), removed: [] }),
    load: (tags, context) => replica(context, tags),
  };
}

interface Tags {
  /** Maps each add operation's id to its element. */
  readonly added: ReadonlyMap<string, string>;
  /** The ids of removed adds, oldest first. */
  readonly removed: readonly string[];
}

test("a search of 3,000 schedules finds the resurrected element in a set CRDT that prunes old tombstones", () => {
  const plan = { seed: 1, regions: undefined, ops: 60, mode: "fuzz" } as const;
  const { found } = new ChunkRunner(prunedSet() as CrdtAdapter, plan).run({ first: 0, stride: 1, count: 3_000 });
  expect(found.counts).toHaveProperty("RESURRECTED");
});
