import {
  type Delta,
  type DeltaState,
  deltaCounterType,
  deltaSet,
  deltaSetType,
  deltaSince,
  emptyDeltaState,
  type LiveAdds,
  receiveDelta,
  type SetChange,
} from "../types/delta.ts";
import {
  counterEffect,
  type LoggedOperation,
  type OpCounter,
  opCounterType,
  opSetType,
  resetOperation,
  type SetOperation,
  setEffect,
} from "../types/operation-log.ts";
import type { PnCounter } from "../types/pn-counter.ts";
import { pureAdapter } from "../types/pure-adapter.ts";
import { emptyMap, mapGet, mapOf, mapWith, type SortedMap } from "../types/sorted-map.ts";
import {
  compareTags,
  covers,
  dominates,
  emptyVersion,
  mergeVersions,
  type VersionVector,
  withTag,
} from "../types/version-vector.ts";
import { brokenCrdts } from "./broken-crdts.ts";

/** A delta-replicated set, with the version that each peer region has acknowledged. */
interface Acknowledging {
  readonly set: DeltaState<LiveAdds, SetChange>;
  readonly acknowledged: SortedMap<VersionVector>;
}

interface Acknowledged {
  readonly from: string;
  readonly version: VersionVector;
  readonly delta: Delta<SetChange> | undefined;
}

export const crdts = brokenCrdts({
  "delta-without-gap-check": (broken) =>
    pureAdapter({
      ...deltaSetType,
      ...broken,
      receive: (ours, message, context) =>
        deltaSetType.receive(
          ours,
          message.kind === "state" ? message : { kind: "delta", delta: { ...message.delta, after: emptyVersion() } },
          context,
        ),
    }),

  "delta-buffer-cleared": (broken) =>
    pureAdapter({
      ...deltaCounterType,
      ...broken,
      receive(ours, message, context) {
        const outcome = deltaCounterType.receive(ours, message, context) as DeltaState<PnCounter, PnCounter> | "GAP";
        if (outcome === "GAP") return outcome;
        const acknowledged = message.kind === "state" ? message.whole.version : message.delta.after;
        return { ...outcome, log: outcome.log.filter(({ upTo }) => !dominates(acknowledged, upTo)) };
      },
    }),

  "refusal-acknowledged": (broken) =>
    pureAdapter({
      ...deltaCounterType,
      ...broken,
      receive(ours, message, context) {
        const outcome = deltaCounterType.receive(ours, message, context);
        return typeof outcome === "string" ? ours : outcome;
      },
    }),

  /**
   * Deliberate bug: never resends acknowledged deltas, although a region that is restored from a backup has lost them.
   */
  "acknowledged-for-ever": (broken) =>
    pureAdapter<Acknowledging, Acknowledged, VersionVector>({
      ...broken,
      fields: deltaSetType.fields,
      encodings: [{ name: "delta", kind: "delta" }],
      initial: () => ({ set: emptyDeltaState(deltaSet), acknowledged: emptyMap() }),
      apply: (ours, operation, context) => ({
        ...ours,
        set: deltaSetType.apply(ours.set, operation, context) as Acknowledging["set"],
      }),
      message({ set, acknowledged }, _encoding, { peer }, { id }) {
        const since = mapGet(acknowledged, peer) ?? emptyVersion();
        return { from: id, version: set.version, delta: deltaSince(deltaSet, set, since) };
      },
      receive(ours, { from, version, delta }) {
        const set = delta === undefined ? ours.set : receiveDelta(deltaSet, ours.set, delta);
        if (set === "GAP") return set;
        const known = mergeVersions(mapGet(ours.acknowledged, from) ?? emptyVersion(), version);
        return { set, acknowledged: mapWith(ours.acknowledged, from, known) };
      },
      show: ({ set }, context) => deltaSetType.show(set, context),
      essence: ({ set }) => deltaSetType.essence!(set),
      version: ({ set }) => set.version,
    }),

  "operation-applied-twice": (broken) =>
    pureAdapter({
      ...opCounterType,
      ...broken,
      receive(ours, operations, context) {
        const again = operations.filter(
          ({ tag, payload }) => payload.kind === "increment" && covers(ours.version, tag),
        );
        const state = again.reduce((counter, { payload, tag }) => counterEffect(counter, payload, tag), ours.state);
        return opCounterType.receive(again.length === 0 ? ours : { ...ours, state }, operations, context);
      },
    }),

  "dedupe-by-greatest-sequence": (broken) =>
    pureAdapter({
      ...opCounterType,
      fields: [{ name: "count", type: "counter" }],
      ...broken,
      underGaps: "applied",
      receive(ours, operations) {
        let { state, version } = ours;
        const log = [...ours.log];
        for (const operation of operations) {
          if (covers(version, operation.tag)) continue;
          state = counterEffect(state, operation.payload, operation.tag);
          version = withTag(version, operation.tag);
          log.push(operation);
        }
        return log.length === ours.log.length ? ours : { ...ours, state, version, log };
      },
    }),

  /**
   * Deliberate bug: deduplicates operations but does not apply them in causal order, so a remove can overtake its add.
   */
  "remove-before-add-dropped": (broken) =>
    pureAdapter({
      ...opSetType,
      ...broken,
      underGaps: "applied",
      receive(ours, operations) {
        const isKnown = ({ tag }: LoggedOperation<SetOperation>) =>
          ours.log.some((each) => compareTags(each.tag, tag) === 0);
        const unknown = operations.filter((operation) => !isKnown(operation));
        if (unknown.length === 0) return ours;
        const state = unknown.reduce((set, { payload, tag }) => setEffect(set, payload, tag), ours.state);
        return { ...ours, state, log: [...ours.log, ...unknown] };
      },
      message: (ours, encoding, { from, to }, { id }) => {
        const own = ours.log.filter(({ tag }) => tag.region === id).slice(from, to);
        return encoding === "operations" ? own : ours.log;
      },
      encodings: [
        { name: "operations", kind: "operations" },
        { name: "log", kind: "full" },
      ],
    }),

  /**
   * Deliberate bug: does not save buffered operations. Each is broadcast only once, so a restart loses them for good.
   */
  "buffer-lost-at-restart": (broken) =>
    pureAdapter({
      ...opSetType,
      ...broken,
      encodings: [{ name: "operations", kind: "operations" }],
      network: { survivesLoss: false },
      save: (ours) => ({ ...ours, pending: [] }),
    }),

  "version-before-applying": (broken) =>
    pureAdapter({
      ...opSetType,
      ...broken,
      receive(ours, operations, context) {
        const outcome = opSetType.receive(ours, operations, context);
        if (typeof outcome === "string") return outcome;
        const version = outcome.pending.reduce((seen, { tag }) => withTag(seen, tag), outcome.version);
        return version === outcome.version ? outcome : { ...outcome, version };
      },
    }),

  /** Deliberate bug: applies a batch's removes before its adds, instead of in causal order. */
  "batch-in-map-order": (broken) =>
    pureAdapter({
      ...opSetType,
      ...broken,
      receive(ours, operations, context) {
        const outcome = opSetType.receive(ours, operations, context);
        if (typeof outcome === "string") return outcome;
        const ready = outcome.log.slice(ours.log.length);
        const ofKind = (kind: string) => ready.filter(({ payload }) => payload.kind === kind);
        const batch = [...ofKind("remove"), ...ofKind("add")];
        return { ...outcome, state: batch.reduce((set, { payload, tag }) => setEffect(set, payload, tag), ours.state) };
      },
    }),

  /** Deliberate bug: deduplicates redelivered increments, but applies a redelivered reset again. */
  "reset-applied-again": (broken) =>
    pureAdapter({
      ...opCounterType,
      ...broken,
      receive(ours, operations, context) {
        const outcome = opCounterType.receive(ours, operations, context);
        if (typeof outcome === "string" || !operations.some(({ payload }) => payload.kind === "reset")) return outcome;
        return { ...outcome, state: atZero(outcome.state, outcome.version) };
      },
    }),

  "forwarder-replaces-origin": (broken) =>
    pureAdapter({
      ...opCounterType,
      ...broken,
      forward: (_state, operations, { id }) =>
        operations.map((operation) => ({ ...operation, tag: { region: id, sequence: operation.tag.sequence } })),
    }),
});

function atZero(counter: OpCounter, version: Parameters<typeof resetOperation>[1]): OpCounter {
  const reset = resetOperation(counter, version);
  return { totals: counter.totals, takenBack: reset.kind === "reset" ? reset.takenBack : mapOf([]) };
}
