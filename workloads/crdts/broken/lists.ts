import { idOf, newestOf, outlineRules, outlineType } from "../types/outline.ts";
import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { brokenCrdts } from "./broken-crdts.ts";

interface Item {
  readonly id: string;
  readonly position: number;
  readonly value: unknown;
}

interface Items {
  readonly items: readonly Item[];
  /** The ids of the list items that were erased. */
  readonly erased: readonly string[];
}

const LAST_POSITION = 1;

const shownItems = ({ items, erased }: Items): Item[] =>
  items.filter(({ id }) => !erased.includes(id)).sort((a, b) => a.position - b.position || (a.id < b.id ? -1 : 1));

/**
 * Deliberate bug: a list with fractional positions. Concurrent inserts at one index get the same positions, so two
 * users' text is interleaved.
 */
const positions: Omit<PureType<Items>, "name"> = {
  fields: [{ name: "items", type: "list" }],
  initial: () => ({ items: [], erased: [] }),
  apply(ours, { kind, index, value, number }, { id }) {
    const shown = shownItems(ours);
    if (kind === "erase") return { ...ours, erased: [...ours.erased, shown[index]!.id] };
    const position = ((shown[index - 1]?.position ?? 0) + (shown[index]?.position ?? LAST_POSITION)) / 2;
    return { ...ours, items: [...ours.items, { id: `${id}:${number}`, position, value }] };
  },
  message: (ours) => ours,
  receive(ours, theirs) {
    const items = theirs.items.filter(({ id }) => !ours.items.some((own) => own.id === id));
    const erased = theirs.erased.filter((id) => !ours.erased.includes(id));
    if (items.length + erased.length === 0) return ours;
    return { items: [...ours.items, ...items], erased: [...ours.erased, ...erased] };
  },
  essence: (ours) => shownItems(ours),
  show: (ours) => ({ items: shownItems(ours).map(({ value }) => value) }),
};

export const crdts = brokenCrdts({
  "position-between-neighbours": (broken) => pureAdapter({ ...positions, ...broken }),

  "undo-of-anybody": (broken) =>
    pureAdapter({ ...outlineType({ ...outlineRules, toUndo: (log) => newestOf(log) }), ...broken }),

  /** Deliberate bug: implements a move as erase plus insert, so two concurrent moves duplicate the item. */
  "move-as-erase-and-insert": (broken) =>
    pureAdapter({
      ...outlineType({
        ...outlineRules,
        takenPlaces(placed) {
          const left = new Set(placed.map(({ replaces }) => replaces));
          return placed.map(idOf).filter((id) => !left.has(id));
        },
      }),
      ...broken,
    }),

  "tree-with-circles": (broken) =>
    pureAdapter({ ...outlineType({ ...outlineRules, mayHaveParent: () => true }), ...broken }),
});
