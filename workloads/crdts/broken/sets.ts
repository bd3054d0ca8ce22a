import { addToSet, mergeSets, type OrSet, orSetType, type TaggingSet } from "../types/or-set.ts";
import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { mapGet, mapWith, mapWithout } from "../types/sorted-map.ts";
import { hasTag, NO_TAGS, type Tags, unionTags, withoutTags } from "../types/version-vector.ts";
import { brokenCrdts, type Unnamed } from "./broken-crdts.ts";

export const crdts = brokenCrdts({
  "two-phase-set": (broken) => pureAdapter({ ...twoPhaseSet, ...broken }),

  "tag-by-time": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      apply(state, operation, context) {
        if (operation.kind !== "add") return orSetType.apply(state, operation, context);
        const tag = { region: context.id, sequence: context.clock.now() };
        return { set: addToSet(state.set, operation.element, tag), sequence: state.sequence };
      },
    }),

  "tag-without-region": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      apply(state, operation, context) {
        if (operation.kind !== "add") return orSetType.apply(state, operation, context);
        const sequence = state.sequence + 1;
        return { set: addToSet(state.set, operation.element, { region: "", sequence }), sequence };
      },
    }),

  "removes-only-own-tags": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      apply(state, operation, context) {
        if (operation.kind !== "remove") return orSetType.apply(state, operation, context);
        const { live, removed } = mapGet(state.set, operation.element) ?? { live: [], removed: [] };
        const own = live.filter(({ region }) => region === context.id);
        const membership = { live: withoutTags(live, own), removed: unionTags(removed, own) };
        return { set: mapWith(state.set, operation.element, membership), sequence: state.sequence };
      },
    }),

  "no-tombstone": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      apply(state, operation, context) {
        if (operation.kind !== "remove") return orSetType.apply(state, operation, context);
        return { set: mapWithout(state.set, operation.element), sequence: state.sequence };
      },
    }),

  "tombstones-not-merged": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      receive({ set, sequence }, theirs) {
        const values = theirs.values.map(({ live }) => ({ live, removed: [] }));
        return { set: mergeSets(set, { keys: theirs.keys, values }), sequence };
      },
    }),

  "tombstones-not-saved": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      save: ({ set, sequence }) => ({
        set: { keys: set.keys, values: set.values.map(({ live }) => ({ live, removed: [] })) },
        sequence,
      }),
    }),

  "sequence-not-saved": (broken) => pureAdapter({ ...orSetType, ...broken, save: ({ set }) => ({ set, sequence: 0 }) }),

  "sort-by-locale": (broken) =>
    pureAdapter({
      ...orSetType,
      ...broken,
      apply: (state, operation, context) =>
        orSetType.apply(state, { ...operation, element: found(state.set, operation.element, context.locale) }, context),
    }),

  "view-without-state": (broken) => pureAdapter({ ...viewWithoutState, ...broken }),
});

interface TwoPhaseSet {
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

const union = (a: readonly string[], b: readonly string[]) => [...new Set([...a, ...b])].sort();

const twoPhaseSet: Unnamed<PureType<TwoPhaseSet>> = {
  fields: [{ name: "elements", type: "set", conflict: "add-wins" }],
  initial: () => ({ added: [], removed: [] }),
  apply: ({ added, removed }, { kind, element }) =>
    kind === "add"
      ? { added: union(added, [element]), removed }
      : { added, removed: union(removed, added.includes(element) ? [element] : []) },
  message: (set) => set,
  receive: (ours, theirs) => ({ added: union(ours.added, theirs.added), removed: union(ours.removed, theirs.removed) }),
  show: ({ added, removed }) => ({ elements: added.filter((element) => !removed.includes(element)) }),
};

/** Returns the set's existing element that `locale` considers equal to `element`, or else `element` itself. */
function found(set: OrSet, element: string, locale: string): string {
  return set.keys.find((key) => key.localeCompare(element, locale) === 0) ?? element;
}

interface ViewedSet extends TaggingSet {
  /** The adds that are hidden from the displayed value, but wrongly remain in the replicated state. */
  readonly hidden: Tags;
}

const viewWithoutState: Unnamed<PureType<ViewedSet, OrSet>> = {
  fields: orSetType.fields,
  initial: (context) => ({ ...orSetType.initial(context), hidden: NO_TAGS }),
  apply(state, operation, context) {
    if (operation.kind === "add") {
      return { ...(orSetType.apply(state, operation, context) as TaggingSet), hidden: state.hidden };
    }
    return { ...state, hidden: unionTags(state.hidden, mapGet(state.set, operation.element)?.live ?? NO_TAGS) };
  },
  message: ({ set }) => set,
  receive: (state, theirs, context) => ({
    ...(orSetType.receive(state, theirs, context) as TaggingSet),
    hidden: state.hidden,
  }),
  show: ({ set, hidden }) => ({
    elements: set.keys.filter((_, at) => set.values[at]?.live.some((tag) => !hasTag(hidden, tag))),
  }),
  essence: ({ set }) => set,
  save: (state) => ({ ...state, hidden: NO_TAGS }),
};
