import type { OracleName } from "../../harness/contracts/crdt-adapter.ts";
import type { RegistryEntry } from "../../harness/contracts/module-ref.ts";
import { zoo } from "./zoo.ts";

export interface CrdtEntry extends RegistryEntry {
  /**
   * `reference`: Holdfast's own CRDTs. `policy`: databases' conflict policies. `library`: npm packages. `broken`:
   * deliberately buggy CRDTs.
   */
  family: "reference" | "policy" | "library" | "broken";
  /** Whether the convergence test is expected to pass for this CRDT. */
  expected: "correct" | "broken";
  /** For a deliberately broken CRDT, the checks that are expected to detect its bug. */
  caughtBy?: readonly OracleName[];
  /** A short description of any defects that testing has found in a CRDT that is meant to be correct. */
  found?: string;
  /** For a conflict policy, a short description of the coordination that each write needs, or `none`. */
  cost?: string;
}

/** The module paths of the CRDTs that do not follow the default, `crdts/types/NAME`. */
const modules: Readonly<Record<string, string>> = {
  "delta-counter": "crdts/types/delta",
  "delta-set": "crdts/types/delta",
  "op-counter": "crdts/types/operation-log",
  "op-set": "crdts/types/operation-log",
  "unique-home": "crdts/policies/unique",
};

/** Every CRDT that ships, in the order in which it is listed. */
export const crdtRegistry: readonly CrdtEntry[] = [
  ...references({
    document: "A document with last-writer-wins fields (by hybrid logical clock), counters and add-wins sets",
    "lww-register": "A last-writer-wins register, ordered by hybrid logical clock",
    "pn-counter": "A counter that every region can increment and decrement; it may go below zero",
    "or-set": "A set in which an add wins over a concurrent remove; its tombstones (deletion markers) are kept forever",
    "collected-set": "An add-wins set whose tombstones are deleted once every region is known to have seen them",
    "bounded-counter":
      "Stock that is never oversold: each region sells from its own quota (rights), and may transfer quota to others",
    "delta-counter": "A delta-state counter: only changed entries are sent",
    "delta-set": "A delta-state add-wins set without tombstones",
    "op-counter":
      "An operation-based counter with exactly-once causal delivery, and a reset that undoes the increments seen so far",
    "op-set": "An operation-based add-wins set with causal delivery and no tombstones",
    outline: "A movable list, a map and a tree with undo, built on an operation log that is replayed in a total order",
    "unique-home": "Unique e-mail addresses: only an address's home region can register it",
  }),
  {
    name: "unique-local",
    summary: "Unique e-mail addresses, checked locally in each region, so two regions can register the same address",
    module: "crdts/policies/unique",
    family: "reference",
    expected: "broken",
    caughtBy: ["UNIQUENESS"],
  },
  {
    name: "row-lww",
    summary: "Last writer wins per row, by wall-clock updatedAt: the default of BDR, pgactive, DynamoDB global tables",
    module: "crdts/policies/row-lww",
    family: "policy",
    expected: "broken",
    caughtBy: ["LOST-UPDATE", "ADD-LOST", "RESURRECTED", "CAUSALITY"],
    cost: "none",
  },
  {
    name: "row-handler",
    summary:
      "A custom conflict handler merges whole rows, as in PostgreSQL BDR; the handler sees two rows but not the operations that produced them",
    module: "crdts/policies/row-handler",
    family: "policy",
    expected: "broken",
    caughtBy: ["LOST-UPDATE", "ADD-LOST", "RESURRECTED", "CAUSALITY", "DIVERGED", "NOT-COMMUTATIVE"],
    cost: "none",
  },
  {
    name: "field-lww",
    summary: "Last writer wins per field; counters and sets are overwritten as whole values",
    module: "crdts/policies/field-lww",
    family: "policy",
    expected: "broken",
    caughtBy: ["LOST-UPDATE", "ADD-LOST", "RESURRECTED"],
    cost: "none",
  },
  {
    name: "home-region",
    summary: "Only a row's home region accepts writes to it; other regions refuse them",
    module: "crdts/policies/home-region",
    family: "policy",
    expected: "correct",
    cost: "the home region: a write from another region costs a round trip, and fails while the home region is unreachable",
  },
  {
    name: "crdt-document",
    summary: "Each field of a row is a separate CRDT, as in Redis Enterprise active-active",
    module: "crdts/types/document",
    family: "policy",
    expected: "correct",
    cost: "none",
  },
  {
    name: "consensus",
    summary: "All regions apply writes in one agreed order, as in Spanner and CockroachDB",
    module: "crdts/policies/consensus",
    family: "policy",
    expected: "correct",
    cost: "a majority: every write costs a round trip, and fails without a majority",
  },
  {
    name: "yjs",
    summary: "yjs 13: a Y.Map, a Y.Array and a Y.Text, synced by full state, by diffs and by single updates",
    module: "crdts/libraries/yjs",
    needsPackage: "yjs@13.6.33",
    family: "library",
    expected: "correct",
    found:
      "while updates are missing, a map key may disappear (`keepsKeys`), and undo may not bring back a deleted key (`undoesKeys`)",
  },
  {
    name: "automerge",
    summary:
      "automerge 3: maps, a list, a string, a counter, synced by saved documents, by changes, and by the sync protocol",
    module: "crdts/libraries/automerge",
    needsPackage: "@automerge/automerge@3.6.0",
    family: "library",
    expected: "correct",
    found:
      "a live document may show a stale value until it is saved and loaded (CAUSALITY), and text typed concurrently at one position may be interleaved (`keepsPassages`)",
  },
  {
    name: "loro",
    summary:
      "loro 1: a map, lists, a string, a tree, a counter, synced by full and shallow snapshots, by updates, and as JSON",
    module: "crdts/libraries/loro",
    needsPackage: "loro-crdt@1.21.4",
    family: "library",
    expected: "correct",
    found: "an undo may remove another replica's value (UNDO), until version 1.20",
  },
  ...Object.entries(zoo).map(
    ([name, [module, wrongThought, ...caughtBy]]): CrdtEntry => ({
      name: `broken/${name}`,
      summary: `Wrong assumption: ${wrongThought}`,
      module: `crdts/broken/${module}`,
      family: "broken",
      expected: "broken",
      caughtBy,
    }),
  ),
];

function references(summaries: Readonly<Record<string, string>>): CrdtEntry[] {
  return Object.entries(summaries).map(([name, summary]) => ({
    name,
    summary,
    module: modules[name] ?? `crdts/types/${name}`,
    family: "reference",
    expected: "correct",
  }));
}
