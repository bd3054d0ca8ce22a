import {
  addToCounterOf,
  addToSetOf,
  type Document,
  emptyDocument,
  mergeDocuments,
  removeFromSetOf,
  setField,
  view,
} from "../../crdts/types/document.ts";
import { driftMs, formatTimestamp, initialHlc, joinHlc, type Timestamp, tickHlc } from "../../crdts/types/hlc.ts";
import { emptySet, type Membership } from "../../crdts/types/or-set.ts";
import { emptyCounter, type PnCounter } from "../../crdts/types/pn-counter.ts";
import { mapEntries, mapGet, type SortedMap } from "../../crdts/types/sorted-map.ts";
import { formatTag } from "../../crdts/types/version-vector.ts";
import {
  at,
  cross,
  type LabRegion,
  type Line,
  linkBreaks,
  linkHeals,
  playedToEnd,
  type RegionStage,
  type Scene,
} from "../scene.ts";

/** A region's state in the lesson: the example product (a mug) as a document CRDT, and a hybrid logical clock. */
export interface Mug {
  readonly document: Document;
  readonly clock: Timestamp;
  /** The sequence number of this region's last set add, from which unique ids are made. */
  readonly sequence: number;
}

/**
 * The clock drift limit in the lesson's scenes. It is large enough for the Cairo region, whose clock is 120 s behind.
 */
export const LAB_GUARD_MS = 300_000;

type At = RegionStage<Mug>;

export const setPrice =
  (price: number) =>
  ({ state, wallMs }: At): Mug => {
    const clock = tickHlc(state.clock, wallMs);
    return { document: setField(state.document, "price", price, clock), clock, sequence: state.sequence };
  };

const changeStock =
  (amount: number) =>
  ({ state: { document, clock, sequence } }: At): Mug => ({
    document: addToCounterOf(document, "stock", clock.node, amount),
    clock,
    sequence,
  });

const addTag =
  (element: string) =>
  ({ state: { document, clock, sequence } }: At): Mug => ({
    document: addToSetOf(document, "tags", element, { region: clock.node, sequence: sequence + 1 }),
    clock,
    sequence: sequence + 1,
  });

const removeTag =
  (element: string) =>
  ({ state: { document, clock, sequence } }: At): Mug => ({
    document: removeFromSetOf(document, "tags", element),
    clock,
    sequence,
  });

/** Merges the other region's full document and clock into this region's state. */
export function receive({ state, wallMs }: At, sent: Mug): Mug {
  if (driftMs(sent.clock, wallMs) > LAB_GUARD_MS)
    throw new RangeError("The lab's limit on clock drift is large enough for its clock offsets.");
  return {
    document: mergeDocuments(state.document, sent.document),
    clock: joinHlc(state.clock, sent.clock, wallMs),
    sequence: state.sequence,
  };
}

/**
 * Builds the initial state: Frankfurt creates the product at wall time 200,000 ms, and Cairo receives it at its own
 * 80,000 ms.
 */
function newMugs(): Record<LabRegion, Mug> {
  let fra: Mug = { document: emptyDocument(), clock: initialHlc("fra"), sequence: 0 };
  for (const change of [setPrice(100), changeStock(10), addTag("new")]) fra = change({ state: fra, wallMs: 200_000 });
  const empty: Mug = { document: emptyDocument(), clock: initialHlc("cai"), sequence: 0 };
  return { fra, cai: receive({ state: empty, wallMs: 80_000 }, fra) };
}

export function showMug({ document, clock }: Mug): Line[] {
  const { price, stock, tags } = view(document) as { price: number; stock: number; tags: string[] };
  const stamp = mapGet(document.fields, "price")?.timestamp ?? initialHlc("");
  const counter = mapGet(document.counters, "stock") ?? emptyCounter();
  return [
    { label: "price", value: String(price), inside: `stamped ${formatTimestamp(stamp)}` },
    { label: "stock", value: String(stock), inside: showSlots(counter) },
    { label: "tags", value: `[${tags.join(", ")}]`, inside: memberships(mapGet(document.sets, "tags") ?? emptySet()) },
    { label: "clock", value: formatTimestamp(clock) },
  ];
}

/** Formats a PN-counter's increments and decrements by region, such as `p {fra 10} n {cai 2}`. */
export function showSlots({ p, n }: PnCounter): string {
  const side = (slots: SortedMap<number>) => mapEntries(slots).map(([region, amount]) => `${region} ${amount}`);
  return `p {${side(p).join(", ")}} n {${side(n).join(", ")}}`;
}

function memberships(set: SortedMap<Membership>): string {
  return mapEntries(set)
    .map(([element, { live, removed }]) => {
      const gone = removed.map((tag) => `${formatTag(tag)} removed`);
      return `${element} {${[...live.map(formatTag), ...gone].join(", ")}}`;
    })
    .join(" ");
}

const { fra, cai } = newMugs();

export const documents: Scene<Mug> = {
  id: "2",
  title: "The same writes, with a CRDT for each part of the row",
  setting: [
    "The row is now a document. The price is a register: the greater timestamp wins, where timestamps come from a " +
      "hybrid logical clock, written (ms, counter, region). The stock is a counter in which each region adds up its own " +
      "sales: p holds increments, n decrements. The tags are a set in which every add has a unique id, such " +
      "as fra:1.",
    "The drift guard, which limits clock skew, is set to 300,000 ms here, because Cairo is 120,000 ms behind. With the default of 60,000 ms, Cairo would refuse Frankfurt's timestamps. Scene 5 shows that.",
  ],
  start: { fra: { wallMs: 220_000, state: fra }, cai: { wallMs: 100_000, state: cai }, link: "up" },
  steps: [
    linkBreaks(),
    at("fra", "Frankfurt sets the price to 120.", setPrice(120)),
    at(
      "fra",
      "Frankfurt sells one mug.",
      changeStock(-1),
      "Frankfurt updates only its own entry in n, the map of decrements.",
    ),
    at(
      "cai",
      "A little later, Cairo sells two mugs.",
      changeStock(-2),
      "Cairo also updates only its own entry, so there is no conflict.",
    ),
    at("cai", "Cairo adds the tag sale.", addTag("sale")),
    linkHeals(),
    cross(
      "The regions exchange documents, and each merges the other's into its own.",
      receive,
      "Price: only Frankfurt wrote it. Stock: the maximum of each entry, which gives 10 - 2 - 1 = 7. Tags: both adds. " +
        "Merging twice, late or in another order gives the same result.",
    ),
  ],
  show: showMug,
  moral:
    "All writes from both regions survive, without coordination. Each field has a merge function that can run in any " +
    "order and any number of times: it is commutative, associative and idempotent.",
};

export const addWins: Scene<Mug> = {
  id: "3",
  title: "One region removes what the other adds again",
  setting: [
    "This continues scene 2, with the drift guard at 300,000 ms as before. Both regions show the tags 'new' and 'sale'. What " +
      "should happen to an element that one region removes while the other concurrently adds it?",
  ],
  start: playedToEnd(documents),
  steps: [
    linkBreaks(),
    at(
      "cai",
      "Cairo removes the tag new.",
      removeTag("new"),
      "The remove covers the adds that Cairo has seen: fra:1. It is kept as a tombstone, so that an old message with fra:1 " +
        "cannot bring the tag back.",
    ),
    at(
      "fra",
      "Meanwhile, Frankfurt adds the tag 'new' again.",
      addTag("new"),
      "This add has the id fra:2, which Cairo's remove does not cover.",
    ),
    linkHeals(),
    cross(
      "The documents cross.",
      receive,
      "fra:1 is removed in both regions. Neither region has a tombstone for fra:2, so the tag stays.",
    ),
  ],
  show: showMug,
  moral:
    "The add wins in both regions, because a remove applies only to the adds that its region had seen. Removing the tag by name alone would have discarded an add that Cairo never saw.",
};
