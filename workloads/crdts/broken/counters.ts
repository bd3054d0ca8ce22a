import type { CrdtAdapter, Replica, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { type BoundedCounter, boundedCounterType, boundedCounterValue, rightsOf } from "../types/bounded-counter.ts";
import { addToCounter, mergeCounters, type PnCounter, pnCounterType } from "../types/pn-counter.ts";
import { type PureContext, type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { mapGet, mapOf, mapWith, mergeMaps, type SortedMap } from "../types/sorted-map.ts";
import { brokenCrdts, type Unnamed } from "./broken-crdts.ts";

export const crdts = brokenCrdts({
  "single-map-counter": (broken) =>
    pureAdapter({
      ...pnCounterType,
      ...broken,
      apply: ({ p, n }, { amount }, { id }) => ({ p: mapWith(p, id, (mapGet(p, id) ?? 0) + amount), n }),
    }),

  "slot-by-local-index": (broken) =>
    pureAdapter({ ...pnCounterType, ...broken, apply: (counter, { amount }) => addToCounter(counter, "0", amount) }),

  "merge-by-sum": (broken) =>
    pureAdapter({
      ...pnCounterType,
      ...broken,
      receive: (ours, theirs) => ({ p: add(ours.p, theirs.p), n: add(ours.n, theirs.n) }),
    }),

  "maximum-of-difference": (broken) => pureAdapter({ ...pnCounterType, ...broken, receive: mergeByDifference }),

  "remote-slot-wins": (broken) =>
    pureAdapter({
      ...pnCounterType,
      ...broken,
      receive: (ours, theirs) => ({ p: takeTheirs(ours.p, theirs.p), n: takeTheirs(ours.n, theirs.n) }),
    }),

  "forgets-n": (broken) =>
    pureAdapter({
      ...pnCounterType,
      ...broken,
      receive: (ours, theirs) => ({ p: mergeCounters(ours, theirs).p, n: ours.n }),
    }),

  "id-reused": (broken) => pureAdapter({ ...pnCounterType, ...broken, survives: ["identity"] }),

  "snapshot-shares-live-state": (broken): CrdtAdapter<Slots, Slots> => ({
    ...broken,
    style: "immutable",
    fields: [{ name: "count", type: "counter" }],
    encodings: [{ name: "state", kind: "full" }],
    create: (context) => new SnapshotSharesLiveState(context, { p: new Map(), n: new Map() }),
    load: (saved, context) => new SnapshotSharesLiveState(context, copy(saved)),
  }),

  "local-check-on-stock": (broken) =>
    pureAdapter({
      ...boundedCounterType,
      ...broken,
      fields: boundedCounterType.fields.map((field) => ({ ...field, transfers: false })),
      apply(counter, operation, context) {
        if (operation.kind !== "decrement") return boundedCounterType.apply(counter, operation, context);
        if (operation.amount > boundedCounterValue(counter)) return "OUT_OF_STOCK";
        const used = mapWith(counter.used, context.id, (mapGet(counter.used, context.id) ?? 0) + operation.amount);
        return { granted: counter.granted, used };
      },
    }),

  "transfer-applied-twice": (broken) => pureAdapter({ ...transferAppliedTwice, ...broken }),
});

const add = (a: SortedMap<number>, b: SortedMap<number>) => mergeMaps(a, b, (ours, theirs) => ours + theirs);

const slot = ({ p, n }: PnCounter, region: string) => ({ p: mapGet(p, region) ?? 0, n: mapGet(n, region) ?? 0 });

function mergeByDifference(ours: PnCounter, theirs: PnCounter): PnCounter {
  const regions = [...new Set([ours.p, ours.n, theirs.p, theirs.n].flatMap(({ keys }) => keys))];
  const slots = regions.map((region) => {
    const [a, b] = [slot(ours, region), slot(theirs, region)];
    return [region, a.p - a.n >= b.p - b.n ? a : b] as const;
  });
  return {
    p: mapOf(slots.map(([region, { p }]) => [region, p])),
    n: mapOf(slots.map(([region, { n }]) => [region, n])),
  };
}

const takeTheirs = (a: SortedMap<number>, b: SortedMap<number>) => mergeMaps(a, b, (_, theirs) => theirs);

interface Slots {
  p: Map<string, number>;
  n: Map<string, number>;
}

const copy = ({ p, n }: Slots): Slots => ({ p: new Map(p), n: new Map(n) });
const sum = (slots: Map<string, number>) => [...slots.values()].reduce((total, value) => total + value, 0);

/**
 * Deliberate bug: a counter that exports its mutable state without copying it, so later updates change earlier
 * snapshots.
 */
class SnapshotSharesLiveState implements Replica<Slots, Slots> {
  private readonly context: ReplicaContext<Slots>;
  private readonly slots: Slots;

  constructor(context: ReplicaContext<Slots>, slots: Slots) {
    this.context = context;
    this.slots = slots;
  }

  apply({ amount }: Operation): string | undefined {
    const side = amount > 0 ? this.slots.p : this.slots.n;
    side.set(this.context.id, (side.get(this.context.id) ?? 0) + Math.abs(amount));
    return undefined;
  }

  export(): Slots {
    return this.slots;
  }

  receive(theirs: Slots): string | undefined {
    for (const side of ["p", "n"] as const) {
      for (const [region, value] of theirs[side]) {
        this.slots[side].set(region, Math.max(value, this.slots[side].get(region) ?? 0));
      }
    }
    return undefined;
  }

  value(): unknown {
    return { count: sum(this.slots.p) - sum(this.slots.n) };
  }

  save(): Slots {
    return copy(this.slots);
  }

  state(): unknown {
    return copy(this.slots);
  }
}

interface PurseAndCounter {
  readonly counter: BoundedCounter;
  /** The extra quota that this broken counter gains when a transfer is delivered twice. */
  readonly purse: number;
}

/**
 * Returns a region's quota of a bounded counter after all transfers, without subtracting what the region has consumed.
 */
function received({ granted }: BoundedCounter, { id }: PureContext): number {
  return rightsOf({ granted, used: { keys: [], values: [] } }, id);
}

const transferAppliedTwice: Unnamed<PureType<PurseAndCounter, BoundedCounter>> = {
  fields: boundedCounterType.fields,
  initial: (context) => ({ counter: boundedCounterType.initial(context), purse: 0 }),
  apply({ counter, purse }, operation, context) {
    const outcome = boundedCounterType.apply(counter, operation, context);
    return typeof outcome === "string" ? outcome : { counter: outcome, purse };
  },
  message: ({ counter }) => counter,
  receive({ counter, purse }, theirs, context) {
    const merged = boundedCounterType.receive(counter, theirs, context) as BoundedCounter;
    const isTransfer = received(theirs, context) > received(boundedCounterType.initial(context), context);
    return { counter: merged, purse: purse + (isTransfer && merged === counter ? 1 : 0) };
  },
  show: ({ counter }, context) => boundedCounterType.show(counter, context),
  essence: ({ counter }) => counter,
  rights: ({ counter, purse }, _key, { id }) => rightsOf(counter, id) + purse,
};
