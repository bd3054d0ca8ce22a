import type { OracleName } from "../../harness/contracts/crdt-adapter.ts";

/**
 * Describes a deliberately broken CRDT: its module in broken/, the false assumption behind its bug, and the checks that
 * should detect it.
 */
type BrokenEntry = readonly [module: string, wrongThought: string, ...caughtBy: [OracleName, ...OracleName[]]];

/** Every CRDT that is broken on purpose, in the order in which they are listed. */
export const zoo: Readonly<Record<string, BrokenEntry>> = {
  "wall-clock-lww": [
    "clocks",
    "Servers synchronise their clocks, so the time of day tells which write is the later one",
    "CAUSALITY",
  ],
  "tie-keeps-local": [
    "clocks",
    "Timestamp ties are rare, so the local value can win them",
    "DIVERGED",
    "NOT-COMMUTATIVE",
  ],
  "tie-takes-remote": [
    "clocks",
    "On a timestamp tie, the incoming value is the newer one",
    "DIVERGED",
    "NOT-COMMUTATIVE",
  ],
  "ignores-counter": [
    "clocks",
    "The milliseconds and the node's id make a timestamp unique, so the counter need not be compared",
    "CAUSALITY",
  ],
  "stamps-as-strings": ["clocks", "Timestamps stored as strings sort in the same order as numbers", "CAUSALITY"],
  "hlc-without-counter": [
    "clocks",
    "A clock that never goes back is enough: nobody writes twice in a millisecond",
    "HLC-REGRESSED",
  ],
  "hlc-never-receives": ["clocks", "Only local writes need to advance the clock, not received messages", "HLC-RECEIVE"],
  "receive-ignores-remote": [
    "clocks",
    "Receiving a message only needs to tick the clock, and can ignore the sender's timestamp",
    "HLC-RECEIVE",
  ],
  "receive-resets-counter": [
    "clocks",
    "The logical counter can restart at zero whenever the clock adopts a remote time",
    "HLC-RECEIVE",
  ],
  "receive-ignores-wall-clock": [
    "clocks",
    "On receiving, the maximum of the two logical clocks is enough, and the wall clock can wait until the next write",
    "HLC-RECEIVE",
  ],
  "drift-by-absolute-value": [
    "clocks",
    "A timestamp that is far off is suspicious in either direction, so an old message is refused as well",
    "HLC-DRIFT",
  ],
  "drift-refused-too-late": [
    "clocks",
    "The message is refused, so it does not matter that the clock has been moved before the check",
    "REJECT-MUTATED",
  ],
  "counter-overflow": [
    "clocks",
    "A few bits are enough for the logical counter, because it resets every millisecond",
    "HLC-REGRESSED",
    "HLC-RECEIVE",
  ],
  "clock-not-saved": [
    "clocks",
    "The logical clock need not be saved, because it can restart from the wall clock",
    "HLC-REGRESSED",
  ],
  "single-map-counter": [
    "counters",
    "One total per region is enough for both increments and decrements",
    "LOST-UPDATE",
  ],
  "slot-by-local-index": [
    "counters",
    "A replica is number 0 in its own list of replicas, so slot 0 is its own",
    "LOST-UPDATE",
  ],
  "merge-by-sum": ["counters", "Merging two counters means adding them up", "DOUBLE-COUNT"],
  "maximum-of-difference": [
    "counters",
    "A greater value is always newer, so a merge can keep each region's greater net total",
    "LOST-UPDATE",
  ],
  "remote-slot-wins": ["counters", "Incoming state is always newer than local state", "LOST-UPDATE"],
  "forgets-n": ["counters", "Merging the increments is enough, and the decrements need no merge", "LOST-UPDATE"],
  "shallow-merge": ["documents", "Object spread is enough to merge two states", "LOST-UPDATE", "DOUBLE-COUNT"],
  "id-reused": [
    "counters",
    "A replica that lost its disk can rejoin under its old id, because the others will send its data back",
    "LOST-UPDATE",
  ],
  "two-phase-set": [
    "sets",
    "One set of added elements and one of removed elements are enough, even if an element is added again",
    "ADD-LOST",
  ],
  "tag-by-time": ["sets", "The region and the time make a tag unique", "ADD-LOST"],
  "tag-without-region": ["sets", "A local counter is enough to give every add a unique tag", "ADD-LOST"],
  "removes-only-own-tags": [
    "sets",
    "A remove only needs to cover the elements that the same region added",
    "RESURRECTED",
  ],
  "no-tombstone": ["sets", "A removed element can be deleted from the state without a tombstone", "RESURRECTED"],
  "tombstones-not-merged": [
    "sets",
    "Only the replica that removed an element needs its tombstone",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "tombstones-not-saved": [
    "sets",
    "Only the set's current elements need to be saved, not its tombstones",
    "RESURRECTED",
    "LIVE-RELOAD",
  ],
  "sequence-not-saved": ["sets", "The tag counter can start from zero after a restart", "ADD-LOST"],
  "collects-too-early": [
    "collection",
    "A tombstone can be deleted as soon as it has been sent",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "collects-by-age": [
    "collection",
    "After a fixed grace period, every region must have seen the tombstone",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "collects-by-live-members": [
    "collection",
    "Garbage collection can ignore unreachable regions",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "collects-by-scalar-clock": [
    "collection",
    "Every region has seen everything that is older than the lowest of the regions' clocks",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "forgets-what-it-collected": [
    "collection",
    "Once every region has seen a tombstone, no delayed message can bring the element back",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "ignores-only-old-states": [
    "collection",
    "A state with nothing new is ignored, so a garbage-collected add cannot reappear",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
    "NOT-ASSOCIATIVE",
  ],
  "snapshot-shares-live-state": [
    "counters",
    "A message can share the live state object, because copying it would be wasteful",
    "INPUT-MUTATED",
  ],
  "drops-one-sided-keys": ["documents", "A merge only needs to iterate over the local keys", "LOST-UPDATE"],
  "json-key-order": [
    "documents",
    "Equal states have the same JSON, so comparing JSON strings is enough",
    "NOT-COMMUTATIVE",
    "LIVE-RELOAD",
  ],
  "values-lost-in-codec": ["documents", "Every value survives a JSON round trip", "LIVE-RELOAD", "LOST-UPDATE"],
  "prototype-keys": ["documents", "A plain object works as a map for any string key", "LOST-UPDATE", "CAUSALITY"],
  "sort-by-locale": [
    "sets",
    "Locale-aware comparison orders names the same way on every replica",
    "ADD-LOST",
    "RESURRECTED",
  ],
  "delta-without-gap-check": [
    "deltas-and-operations",
    "A delta merges like a full state, so it does not matter whether earlier deltas have arrived",
    "ADD-LOST",
    "RESURRECTED",
    "DELTA-FULL",
  ],
  "delta-buffer-cleared": [
    "deltas-and-operations",
    "A delta can leave the buffer as soon as any one peer acknowledges it",
    "LOST-UPDATE",
    "DELTA-FULL",
  ],
  "refusal-acknowledged": [
    "deltas-and-operations",
    "A message that cannot be applied can be acknowledged and dropped, to stop its redelivery",
    "LOST-UPDATE",
  ],
  "acknowledged-for-ever": [
    "deltas-and-operations",
    "A region never loses data that it has acknowledged, so that data never needs resending",
    "ADD-LOST",
    "DIVERGED",
  ],
  "operation-applied-twice": ["deltas-and-operations", "The network delivers every message once", "DOUBLE-COUNT"],
  "dedupe-by-greatest-sequence": [
    "deltas-and-operations",
    "A sequence number that is not above the greatest seen so far must be a duplicate",
    "LOST-UPDATE",
    "NOT-COMMUTATIVE",
  ],
  "remove-before-add-dropped": [
    "deltas-and-operations",
    "A remove of an element that has not arrived yet can be ignored",
    "RESURRECTED",
    "NOT-COMMUTATIVE",
  ],
  "buffer-lost-at-restart": [
    "deltas-and-operations",
    "Buffered operations that wait for their dependencies need not be saved",
    "ADD-LOST",
    "RESURRECTED",
  ],
  "version-before-applying": [
    "deltas-and-operations",
    "The version can include operations that are buffered but not yet applied",
    "ADD-LOST",
    "RESURRECTED",
  ],
  "batch-in-map-order": [
    "deltas-and-operations",
    "The operations in a message can be grouped by kind and applied out of order",
    "RESURRECTED",
  ],
  "reset-applied-again": [
    "deltas-and-operations",
    "Setting to zero is idempotent, so resets need no deduplication",
    "LOST-UPDATE",
  ],
  "forwarder-replaces-origin": [
    "deltas-and-operations",
    "Forwarded operations can carry the forwarder's id instead of the author's",
    "DOUBLE-COUNT",
    "LOST-UPDATE",
  ],
  "local-check-on-stock": ["counters", "A region may sell any stock that it sees in its own replica", "NEGATIVE"],
  "transfer-applied-twice": ["counters", "A quota transfer can be added every time that its message arrives", "RIGHTS"],
  "deletion-without-timestamp": ["documents", "A deletion needs no timestamp", "RESURRECTED"],
  "view-without-state": [
    "sets",
    "A removed element only needs to be hidden from users, and can stay in the replicated state for now",
    "LIVE-RELOAD",
    "RESURRECTED",
  ],
  "position-between-neighbours": [
    "lists",
    "A new list item can always take the position halfway between its neighbours",
    "INTERLEAVED",
  ],
  "undo-of-anybody": ["lists", "An undo can revert the last log entry, whoever wrote it", "UNDO"],
  "move-as-erase-and-insert": ["lists", "A move can be implemented as a delete and an insert", "DOUBLE-COUNT"],
  "tree-with-circles": [
    "lists",
    "A user cannot move a folder into itself, so moves from other replicas need no cycle check",
    "CIRCLE",
  ],
};
