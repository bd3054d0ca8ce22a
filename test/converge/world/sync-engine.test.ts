import { expect, test } from "vitest";
import type { CrdtAdapter, NetworkNeeds, Replica, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import { EVENT_KINDS } from "../../../harness/converge/schedule/schedule.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { SITUATION } from "../../../harness/converge/world/coverage.ts";
import type { RecordedStep } from "../../../harness/converge/world/recorded-steps.ts";

type Log = readonly { id: string; amount: number }[];

/**
 * A client-server counter. Clients send every change they know, only their own (`sendsOnlyOwn`), or only the latest
 * (`isForgetful`).
 */
function engine(isForgetful: boolean, sendsOnlyOwn = false): CrdtAdapter<Log, Log> {
  const lacking = (log: Log, other: Log) => other.filter(({ id }) => !log.some((entry) => entry.id === id));
  const replica = ({ id, index }: ReplicaContext<Log>, saved: Log) => {
    let log = saved;
    return {
      apply({ amount, number }: { amount: number; number: number }) {
        if (index === 0) throw new Error("a server has no operations");
        log = [...log, { id: `${id}/${number}`, amount }];
        return undefined;
      },
      export() {
        if (index === 0 || !(isForgetful || sendsOnlyOwn)) return log;
        return log.filter((entry) => entry.id.startsWith(`${id}/`)).slice(isForgetful ? -1 : 0);
      },
      receive(theirs: Log) {
        log = [...log, ...lacking(log, theirs)];
        return undefined;
      },
      value: () => ({ stock: log.reduce((sum, { amount }) => sum + amount, 0) }),
      save: () => log,
    };
  };
  return {
    name: "engine",
    style: "immutable",
    server: true,
    fields: [{ name: "stock", type: "counter" }],
    encodings: [{ name: "log", kind: "full" }],
    create: (context) => replica(context, []),
    load: (log, context) => replica(context, log),
  };
}

const run = (adapter: CrdtAdapter<Log, Log>) => {
  const plan = { seed: 1, regions: undefined, ops: 40, mode: "fuzz" } as const;
  const chunks = new ChunkRunner(adapter as CrdtAdapter, plan);
  return { chunks, ...chunks.run({ first: 2_000, stride: 1, count: 100 }) };
};

test("in a client-server topology, clients exchange messages only with the server", () => {
  const { found, chunks } = run(engine(false));
  expect(found.counts).toEqual({});
  const { mail } = chunks.runner.world;
  const ends = Array.from({ length: mail.count }, (_, message) => [mail.from[message], mail.to[message]]);
  expect(ends.length).toBeGreaterThan(0);
  expect(ends.every((pair) => pair.includes(0))).toBe(true);
});

test("sync clients pass if they upload only their own changes and get the others from the server", () => {
  expect(run(engine(false, true)).found.counts).toEqual({});
});

test("a sync server's restart tests the durability of acknowledged writes only if a client had already received an acknowledgement", () => {
  const countRestarts = (ops: number) => {
    const chunks = new ChunkRunner(engine(false) as CrdtAdapter, { seed: 1, regions: 2, ops, mode: "fuzz" });
    const { events, sometimes } = chunks.run({ first: 2_001, stride: 2, count: 200 }).coverage;
    return { all: events[EVENT_KINDS.indexOf("restart")], afterAnswer: sometimes[SITUATION.restartAfterAnswer] };
  };
  // A write, its request and its response take five events, which leaves no room for a restart.
  const short = countRestarts(4);
  expect(short.all).toBeGreaterThan(0);
  expect(short.afterAnswer).toBe(0);
  expect(countRestarts(40).afterAnswer).toBeGreaterThan(0);
});

test("a sync client that never resends changes fails, and in the shrunk counterexample only clients make edits", () => {
  const { found, chunks } = run(engine(true));
  const [first] = found.best;
  const shrunk = chunks.shrinkAndDescribe(first!);
  expect(shrunk.eventsAfter).toBeLessThanOrEqual(8);
  expect(shrunk.steps.some(({ kind, region }) => kind === "operation" && region === 0)).toBe(false);
  expect(replayRecording(engine(true) as CrdtAdapter, shrunk.recording!)).toMatchObject({ oracle: first!.oracle });
});

interface Push {
  epoch: number;
  log: Log;
}

/**
 * Clients upload only unconfirmed changes. A restored server has a new epoch, which makes clients resend everything.
 * With `isForgetful`, clients ignore the epoch.
 */
function epochEngine(isForgetful: boolean, network: NetworkNeeds): CrdtAdapter<Push, Push> {
  const lacking = (log: Log, other: Log) => other.filter(({ id }) => !log.some((entry) => entry.id === id));
  const replica = ({ id, index, random }: ReplicaContext<Push>, saved: Push) => {
    let { log } = saved;
    let epoch = index === 0 ? random() : saved.epoch;
    let confirmed: Log = [];
    return {
      apply({ amount, number }: { amount: number; number: number }) {
        log = [...log, { id: `${id}/${number}`, amount }];
        return undefined;
      },
      export: () => ({ epoch, log: index === 0 ? log : lacking(confirmed, log) }),
      receive(theirs: Push) {
        if (index > 0) {
          confirmed = theirs.epoch === epoch || isForgetful ? [...confirmed, ...theirs.log] : theirs.log;
          epoch = theirs.epoch;
        }
        log = [...log, ...lacking(log, theirs.log)];
        return undefined;
      },
      value: () => ({ stock: log.reduce((sum, { amount }) => sum + amount, 0) }),
      save: () => ({ epoch, log }),
    };
  };
  return {
    name: "epochs",
    style: "immutable",
    server: true,
    network,
    fields: [{ name: "stock", type: "counter" }],
    encodings: [{ name: "log", kind: "full" }],
    create: (context) => replica(context, { epoch: 0, log: [] }),
    load: (state, context) => replica(context, state),
  };
}

test("a correct sync client passes even before it learns that the server was restored from a backup", () => {
  expect(run(epochEngine(false, {}) as never).found.counts).toEqual({});
});

test("a sync client that ignores a server restore fails even on a FIFO network", () => {
  expect(run(epochEngine(false, { order: "fifo" }) as never).found.counts).toEqual({});
  expect(Object.keys(run(epochEngine(true, { order: "fifo" }) as never).found.counts)).not.toEqual([]);
});

interface Followed {
  /** The last response that was received from the server. */
  base: Log;
  own: Log;
}

/** Clients show the server's last received response plus their own changes. They cannot recognize a stale response. */
function followingEngine(network: NetworkNeeds): CrdtAdapter<Log, Followed> {
  const lacking = (log: Log, other: Log) => other.filter(({ id }) => !log.some((entry) => entry.id === id));
  const replica = ({ id, index }: ReplicaContext<Followed>, saved: Followed) => {
    let { base, own } = saved;
    return {
      apply({ amount, number }: { amount: number; number: number }) {
        own = [...own, { id: `${id}/${number}`, amount }];
        return undefined;
      },
      export: () => (index === 0 ? base : own),
      receive(theirs: Log) {
        base = index === 0 ? [...base, ...lacking(base, theirs)] : theirs;
        return undefined;
      },
      value: () => ({ stock: [...base, ...lacking(base, own)].reduce((sum, { amount }) => sum + amount, 0) }),
      save: () => ({ base, own }),
    };
  };
  return {
    name: "following",
    style: "immutable",
    server: true,
    network,
    fields: [{ name: "stock", type: "counter" }],
    encodings: [{ name: "log", kind: "full" }],
    create: (context) => replica(context, { base: [], own: [] }),
    load: (state, context) => replica(context, state),
  };
}

test("a sync client that accepts stale server responses fails with LOST-UPDATE", () => {
  expect(Object.keys(run(followingEngine({}) as never).found.counts)).toContain("LOST-UPDATE");
});

test("a sync client that cannot recognize stale responses passes on a FIFO network", () => {
  expect(run(followingEngine({ order: "fifo" }) as never).found.counts).toEqual({});
});

interface Row {
  value: unknown;
  stamp: string;
}

type Rows = ReadonlyMap<string, Row>;

/** A last-writer-wins row store whose server sends only the rows with timestamps that differ from the client's. */
const rowEngine: CrdtAdapter<Rows, Rows, Rows> = {
  name: "rows",
  style: "immutable",
  server: true,
  fields: [{ name: "notes", type: "map", keys: ["a", "b"], conflict: "any" }],
  encodings: [{ name: "rows", kind: "delta" }],
  create: (context) => rowReplica(context, new Map()),
  load: (rows, context) => rowReplica(context, rows),
};

function rowReplica({ id }: ReplicaContext<Rows>, saved: Rows): Replica<Rows, Rows, Rows> {
  let rows = saved;
  return {
    apply({ kind, key, value, number }) {
      const time = 1 + Number(rows.get(key)?.stamp.split(" ")[0] ?? 100);
      const written = kind === "delete" ? undefined : value;
      rows = new Map([...rows, [key, { value: written, stamp: `${time} ${id} ${number}` }]]);
      return undefined;
    },
    version: () => rows,
    export: (_, { since }) => new Map([...rows].filter(([key, { stamp }]) => since?.get(key)?.stamp !== stamp)),
    receive(theirs) {
      const newer = [...theirs].filter(([key, { stamp }]) => stamp > (rows.get(key)?.stamp ?? ""));
      if (newer.length > 0) rows = new Map([...rows, ...newer]);
      return undefined;
    },
    value: () => ({
      notes: new Map([...rows].flatMap(([key, { value }]) => (value === undefined ? [] : [[key, value]]))),
    }),
    save: () => rows,
  };
}

test("a sync client that lost its data is not blamed for rows missing from a response that was computed before the loss", () => {
  const set = (region: "cai" | "iad", value: number): RecordedStep => ({
    event: "operation",
    region,
    kind: "set",
    field: "notes",
    key: "a",
    value,
  });
  const steps: RecordedStep[] = [
    set("cai", 0),
    set("iad", 1),
    { event: "send", region: "iad", to: "fra", encoding: "rows", message: 0 },
    { event: "deliver", message: 0 },
    { event: "send", region: "cai", to: "fra", encoding: "rows", message: 1 },
    { event: "deliver", message: 1 },
    { event: "send", region: "fra", to: "iad", encoding: "rows", message: 2 },
    { event: "amnesia", region: "iad" },
    { event: "deliver", message: 2 },
  ];
  const counterexample = replayRecording(rowEngine as CrdtAdapter, {
    regions: 3,
    deep: false,
    all: false,
    cells: [["notes", "a", ""]],
    encodings: ["rows"],
    finish: 0,
    random: 0,
    steps,
  });
  expect(counterexample).toMatchObject({ oracle: "", eventsAfter: steps.length });
});
