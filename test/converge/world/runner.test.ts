// @module-tag gate

import { describe, expect, test } from "vitest";
import type { CrdtAdapter, Replica } from "../../../harness/contracts/crdt-adapter.ts";
import { POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";
import { Generator } from "../../../harness/converge/schedule/schedule.ts";
import { possibleKinds } from "../../../harness/converge/world/events.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";
import { counterValue, pnCounterType } from "../../../workloads/crdts/types/pn-counter.ts";
import { pureAdapter } from "../../../workloads/crdts/types/pure-adapter.ts";
import { documentAdapter, type Mistake } from "../../fixtures/converge/document.ts";

/** Runs schedules until every check in `until` has failed once, or the schedule budget is spent. */
function search(adapter: CrdtAdapter, schedules: number, until: readonly string[] = ["never"]) {
  const runner = new Runner(adapter, { regions: 3, maxEvents: 60 });
  const kinds = possibleKinds(runner.world, true);
  const generator = new Generator({ seed: 1, minEvents: 20, maxEvents: 60, pools: POOL_COUNT, regions: [3], kinds });
  const found = new Map<string, { index: number; expected: string; actual: string }>();
  for (let index = 0; index < schedules && !until.every((oracle) => found.has(oracle)); index++) {
    const failure = runner.run(generator.generate(index), index % 2 === 0);
    if (failure !== undefined && !found.has(failure.oracle)) found.set(failure.oracle, { index, ...failure });
  }
  return { found, runner };
}

describe("150 random schedules on a correct document CRDT", () => {
  const { found, runner } = search(documentAdapter(), 150);

  test("report no failure", () => {
    expect(Object.fromEntries(found)).toEqual({});
  });

  test("include every applicable kind of event", () => {
    const { coverage } = runner.world;
    const idle = Object.entries(coverage.histogram()).filter(([kind, count]) => count === 0 && kind !== "collect");
    expect(idle).toEqual([]);
    expect(coverage.schedules).toBe(150);
    expect(coverage.deepSchedules).toBe(75);
  });

  test("produce every situation that the coverage counters track, except those that cannot occur with this CRDT", () => {
    const counts = runner.world.coverage.sometimesCounts();
    const never = Object.keys(counts).filter((what) => counts[what] === 0);
    expect(never).toEqual([
      "something vanished while messages were missing",
      "a message arrived before its causes",
      "a restart lost operations that waited for their causes",
      "a message was refused for another reason",
      "a local operation was refused",
      "a collection ran during a partition",
      "a collection dropped tombstones",
      "the server restarted after it had answered a write",
    ]);
  });
});

describe("a planted CRDT bug is detected by the expected checks", () => {
  const expected: Readonly<Record<Exclude<Mistake, "hangs">, readonly string[]>> = {
    "tie-keeps-local": ["NOT-COMMUTATIVE", "DIVERGED"],
    "wall-clock": ["HLC-REGRESSED"],
    "merge-by-sum": ["DOUBLE-COUNT", "NOT-IDEMPOTENT"],
    "remote-slot-wins": ["LOST-UPDATE", "NOT-COMMUTATIVE"],
    "no-tombstone": ["RESURRECTED"],
    "removes-own-only": ["RESURRECTED"],
    "clock-not-saved": ["HLC-REGRESSED"],
    "drift-after-move": ["REJECT-MUTATED"],
    "shared-snapshot": ["INPUT-MUTATED"],
    "receive-ignores-wall": ["HLC-RECEIVE"],
    "drops-one-sided": ["LOST-UPDATE"],
    throws: ["CRASH"],
  };
  test.each(Object.entries(expected))("the bug %s is detected by %s", (mistake, oracles) => {
    const { found } = search(documentAdapter(mistake as Mistake), 2_000, oracles);
    expect([...found.keys()]).toEqual(expect.arrayContaining([...oracles]));
  });
});

test("a reused CRDT schedule runner gives the same failures as a fresh one", () => {
  const adapter = documentAdapter("clock-not-saved");
  const options = { seed: 3, minEvents: 60, maxEvents: 60, pools: POOL_COUNT, regions: [3] };
  const fresh = (index: number) => {
    const runner = new Runner(adapter, { regions: 3, maxEvents: 60 });
    return runner.run(new Generator({ ...options, kinds: possibleKinds(runner.world) }).generate(index), true);
  };
  const used = new Runner(adapter, { regions: 3, maxEvents: 60 });
  const generator = new Generator({ ...options, kinds: possibleKinds(used.world) });
  const failures = Array.from({ length: 12 }, (_, index) => used.run(generator.generate(index), true));
  expect(failures.some((failure) => failure !== undefined)).toBe(true);
  expect(Array.from({ length: 12 }, (_, index) => fresh(index))).toEqual(failures);
});

test("a CRDT replica that lacks a required method is rejected with the method's name", () => {
  const correct = documentAdapter() as CrdtAdapter;
  const create: CrdtAdapter["create"] = (context) =>
    Object.assign(correct.create(context), { save: undefined as never });
  const adapter = { ...correct, create };
  expect(() => new Runner(adapter, { regions: 3, maxEvents: 10 })).toThrow("has no function save");
});

test("a replica whose value() returns a Map instead of a plain object gets an error that says so", () => {
  const correct = documentAdapter() as CrdtAdapter;
  const create: CrdtAdapter["create"] = (context) => {
    const replica = correct.create(context);
    const value = replica.value.bind(replica);
    return Object.assign(replica, { value: () => new Map(Object.entries(value() as object)) });
  };
  const { found } = search({ ...correct, style: "mutable", create }, 5);
  expect(found.get("CRASH")?.actual).toMatch(/^value\(\) returned Map/);
});

test("a register that turns -0 into 0 on every replica fails with LOST-UPDATE", () => {
  const adapter: CrdtAdapter = documentAdapter();
  const withoutSign = (replica: Replica): Replica => {
    const value = replica.value.bind(replica);
    return Object.assign(replica, { value: () => unsigned(value()) });
  };
  const { found } = search(
    {
      ...adapter,
      create: (context) => withoutSign(adapter.create(context)),
      load: (saved, context, lost) => withoutSign(adapter.load(saved, context, lost)),
    },
    2_000,
    ["LOST-UPDATE"],
  );
  expect([...found.keys()]).toContain("LOST-UPDATE");
  expect(found.get("LOST-UPDATE")?.expected).toContain("-0");
});

test("a misspelt field in a replica's value() is reported with a suggestion", () => {
  const adapter = pureAdapter({ ...pnCounterType, show: (counter) => ({ cuont: counterValue(counter) }) });
  const { found } = search(adapter, 10, ["CRASH"]);
  expect([...found.keys()]).toEqual(["CRASH"]);
  expect(found.get("CRASH")).toMatchObject({
    expected: "value() shows the field count",
    actual: "the undeclared field cuont. Did you mean count?",
  });
});

test("a counter CRDT that overflows 32 bits is reported only as LOST-UPDATE", () => {
  const adapter = pureAdapter({ ...pnCounterType, show: (counter) => ({ count: counterValue(counter) | 0 }) });
  expect([...search(adapter, 60).found.keys()]).toEqual(["LOST-UPDATE"]);
});

test("an ORDER failure names the two list items that swapped places and their earlier order", () => {
  const { found } = search(newestFirst, 200, ["ORDER"]);
  const { expected, actual } = found.get("ORDER")!;
  const [, first, second] = /^todo has ("\w") before ("\w"), the order that was shown earlier$/.exec(expected)!;
  expect(actual.indexOf(second!)).toBeLessThan(actual.indexOf(first!));
  expect(actual).toContain(second);
});

/** A buggy list CRDT that prepends received items, so that its order depends on message arrival. */
const newestFirst: CrdtAdapter<readonly unknown[], readonly unknown[]> = {
  name: "newest-first",
  style: "immutable",
  fields: [{ name: "todo", type: "list" }],
  encodings: [{ name: "state", kind: "full" }],
  create: () => listReplica([]),
  load: (saved) => listReplica(saved),
};

function listReplica(items: readonly unknown[]): Replica<readonly unknown[], readonly unknown[]> {
  return {
    apply({ kind, index, value }) {
      if (kind !== "insert") return "UNSUPPORTED";
      items = items.toSpliced(index, 0, value);
      return undefined;
    },
    export: () => items,
    receive(theirs) {
      items = [...theirs.filter((item) => !items.includes(item)), ...items];
      return undefined;
    },
    value: () => ({ todo: items }),
    save: () => items,
  };
}

describe("a delta CRDT whose delta export returns nothing", () => {
  test.each([["delta"], ["delta", "full"]] as const)(
    "passes if it does so only for a peer version that it does not know, because the full state is sent instead (encodings: %s %s)",
    (...kinds) => {
      const { found } = search(loggedCounter(kinds, "unknown versions"), 150);
      expect(Object.fromEntries(found)).toEqual({});
    },
  );

  test("fails as DIVERGED if it does so for every peer version", () => {
    const { found } = search(loggedCounter(["delta", "full"], "all versions"), 2_000, ["DIVERGED"]);
    expect([...found.keys()]).toContain("DIVERGED");
  });
});

type Increments = ReadonlyMap<string, number>;

/**
 * A counter whose value is the sum of all increments it has seen. It returns no delta for the versions that `silentFor`
 * selects.
 */
function loggedCounter(
  kinds: readonly ("delta" | "full")[],
  silentFor: "unknown versions" | "all versions",
): CrdtAdapter<Increments, Increments, readonly string[]> {
  const replicaOf = (id: string, saved: Increments): Replica<Increments, Increments, readonly string[]> => {
    const seen = new Map(saved);
    return {
      apply: ({ number, amount }) => void seen.set(`${id}/${number}`, amount),
      export(encoding, { since = [] }) {
        if (encoding === "full") return new Map(seen);
        const isSilent = silentFor === "all versions" ? since.length > 0 : since.some((key) => !seen.has(key));
        return isSilent ? undefined : new Map([...seen].filter(([key]) => !since.includes(key)));
      },
      receive(message) {
        for (const [key, amount] of message) seen.set(key, amount);
        return undefined;
      },
      value: () => ({ count: [...seen.values()].reduce((sum, amount) => sum + amount, 0) }),
      version: () => [...seen.keys()].sort(),
      save: () => new Map(seen),
    };
  };
  return {
    name: "logged-counter",
    style: "mutable",
    fields: [{ name: "count", type: "counter" }],
    encodings: kinds.map((kind) => ({ name: kind, kind })),
    create: ({ id }) => replicaOf(id, new Map()),
    load: (saved, { id }) => replicaOf(id, saved),
  };
}

/** Returns a deep copy in which every -0 is replaced with 0. */
function unsigned(value: unknown): unknown {
  if (Object.is(value, -0)) return 0;
  if (Array.isArray(value)) return value.map(unsigned);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, unsigned(item)]));
}

type Logged = { readonly id: string; readonly number: number; readonly amount: number };

/** An operation-based counter that requires causal message delivery. */
const causalCounter: CrdtAdapter<readonly Logged[], readonly Logged[]> = {
  name: "causal-counter",
  style: "immutable",
  network: { order: "causal" },
  fields: [{ name: "count", type: "counter" }],
  encodings: [{ name: "own", kind: "operations" }],
  create: ({ id }) => logReplica(id, []),
  load: (saved, { id }) => logReplica(id, saved),
};

function logReplica(id: string, log: readonly Logged[]): Replica<readonly Logged[], readonly Logged[]> {
  const own = () => log.filter((entry) => entry.id === id);
  return {
    apply({ amount }) {
      log = [...log, { id, number: own().length, amount }];
      return undefined;
    },
    export: (_, { from, to }) => own().slice(from, to),
    receive(theirs) {
      const isNew = (entry: Logged) => !log.some(({ id, number }) => id === entry.id && number === entry.number);
      log = [...log, ...theirs.filter(isNew)];
      return undefined;
    },
    value: () => ({ count: log.reduce((sum, { amount }) => sum + amount, 0) }),
    save: () => log,
  };
}

test("a CRDT that needs causal delivery is not reported as diverged because of messages that the test is still holding back", () => {
  expect([...search(causalCounter as never, 200).found.keys()]).toEqual([]);
});
