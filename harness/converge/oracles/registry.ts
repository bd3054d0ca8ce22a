import { CLOCK_ORACLES } from "./clock-oracles.ts";
import { END_ORACLES, LAW_ORACLES } from "./end-oracles.ts";
import type { Oracle } from "./oracle.ts";
import { VALUE_ORACLES } from "./value-oracles.ts";

/**
 * The report text for a CRASH failure. Like the entries of `RUNNER_ORACLES`, it has no check function, because the
 * schedule runner detects the failure itself.
 */
const CRASH: Oracle = {
  name: "CRASH",
  title: "it threw, hung or broke the adapter contract",
  tier: "step",
  summary: "The adapter threw, hung, crashed its thread or broke the adapter contract",
};

/** The failure code for a nondeterministic CRDT: a failed schedule gave a different result when it was rerun. */
export const NOT_REPEATABLE = "NOT-REPEATABLE";

/** The failure code for a replica that still rejects a message in the final, fault-free sync. */
export const REFUSED = "REFUSED";

export const QUADRATIC_STATE = "QUADRATIC-STATE";

const RUNNER_ORACLES: readonly Oracle[] = [
  {
    name: NOT_REPEATABLE,
    title: "the same steps gave a different result when repeated",
    tier: "end",
    summary: "A failed schedule passed, or failed differently, when it was repeated",
  },
  {
    name: REFUSED,
    title: "a replica still refuses messages in the final exchange",
    tier: "end",
    summary: "In the final exchange, a replica still refuses a message after it has received all the others",
  },
  {
    name: "REJECT-MUTATED",
    title: "a refused message changed something",
    tier: "step",
    summary: "A replica refused a message, but still changed its value, state or clock",
  },
  {
    name: "INPUT-MUTATED",
    title: "a message or an operation was mutated",
    tier: "deep",
    summary: "The adapter mutated a message after sending it or while receiving it, or apply() mutated its argument",
  },
  {
    name: "ORDER",
    title: "a list item is at the wrong position",
    tier: "step",
    summary:
      "A list item is not where it was inserted, or the order of two items differs over time or between replicas",
  },
  {
    name: "INTERLEAVED",
    title: "text typed concurrently at one position is interleaved",
    tier: "end",
    summary: "Two users typed concurrently at the same position, and their text is interleaved",
  },
  {
    name: "CIRCLE",
    title: "a tree contains a cycle",
    tier: "step",
    summary: "A tree node is its own ancestor",
  },
  {
    name: "UNDO",
    title: "an undo did not revert exactly the last local operation",
    tier: "step",
    summary:
      "An undo reverted another replica's work, several operations or nothing, or restored an item at the wrong position",
  },
  {
    name: "VANISHED",
    title: "data disappears while messages are missing",
    tier: "step",
    summary: "Data disappears from a replica while messages are missing, although no received operation removed it",
  },
  {
    name: "NEGATIVE",
    title: "a bounded counter went below zero",
    tier: "step",
    summary: "A bounded counter shows less than zero",
  },
  {
    name: "RIGHTS",
    title: "a bounded counter's quotas exceed its value",
    tier: "step",
    summary:
      "The replicas' quotas for decrementing a bounded counter, including quota in transit, add up to more than its value",
  },
  {
    name: "UNIQUENESS",
    title: "a unique key was assigned twice",
    tier: "step",
    summary: "Two replicas both accepted a registration of the same unique key",
  },
  {
    name: QUADRATIC_STATE,
    title: "the state grows with the square of the history",
    tier: "end",
    summary:
      "In the long run, each doubling of the actions more than triples the state, although the view stays as small",
  },
];

/** The `about` of a LATER-WRITE-LOST failure in which an inserted value is kept, but lands in the wrong place. */
export const WRONG_POSITION = "an item in the wrong place";

export const FUTURE_STAMP = "FUTURE-STAMP";

export const APP_ORACLES: readonly Oracle[] = [
  {
    name: "VIEW-CHECK",
    title: "a view failed its check",
    tier: "step",
    summary: "With defineReplicas: check() threw or returned false",
  },
  {
    name: "SYNC-CHANGED",
    title: "the only writer no longer sees what it wrote",
    tier: "step",
    summary: "With defineReplicas: only one replica made changes, and a sync or a restart reverted them",
  },
  {
    name: "LOST-DURING-SYNC",
    title: "an edit during a sync is lost",
    tier: "end",
    summary: "With defineReplicas: an edit is lost during a sync, but survives just before and just after it",
  },
  {
    name: "LATER-WRITE-LOST",
    title: "a write loses to an earlier one that its replica had seen",
    tier: "end",
    summary:
      "With defineReplicas: a replica had seen all earlier actions, but its write has no effect, its insert lands in the wrong place, or the value that it overwrote returns",
  },
  {
    name: "STALE-STATE",
    title: "an outdated state changes the view",
    tier: "end",
    summary: "With defineReplicas: merging a state changes the view, although that sender's newer state was merged",
  },
  {
    name: "CALM-RUN",
    title: "the result differs from the sequential baseline",
    tier: "end",
    summary:
      "With defineReplicas: no two actions were concurrent, but the final view differs from that of a run without faults",
  },
  {
    name: "CONCURRENT-LOSS",
    title: "all replicas lose one of two concurrent updates",
    tier: "end",
    summary:
      "With defineReplicas: one of two concurrent actions has no effect, although it has one in both sequential orders",
  },
  {
    name: "REST-CHECK",
    title: "the final view failed its check",
    tier: "end",
    summary: "With defineReplicas: checkAtRest() threw or returned false",
  },
  {
    name: FUTURE_STAMP,
    title: "one wrong clock stops the other replicas from syncing",
    tier: "end",
    summary:
      "With defineReplicas: after a write with a fast clock, replicas with correct clocks cannot exchange their edits",
  },
  {
    name: "LATE-JOINER",
    title: "a replica that joins late gets a different view",
    tier: "end",
    summary: "With defineReplicas: a new replica syncs at the end, and its view differs from the others",
  },
];

/**
 * All oracles, in the order in which they run. The first oracle that fails names the failure, so specific oracles come
 * before general ones.
 */
export const ORACLES: readonly Oracle[] = [
  CRASH,
  ...CLOCK_ORACLES,
  ...RUNNER_ORACLES,
  ...VALUE_ORACLES,
  ...LAW_ORACLES,
  ...END_ORACLES,
  ...APP_ORACLES,
];

/** The `about` of a CONCURRENT-LOSS failure in which a row has lost a field. */
export const LOST_FIELD = "a row that lacks a field";

/** The `about` of a CONCURRENT-LOSS failure in which a list item has been copied. */
export const DUPLICATED_ITEM = "an item that shows twice";

/** The `Failure.about` label for a write that one sync reverted and a later sync restored. */
export const TEMPORARY_REVERT = "a temporary revert";

export const STALE_STATE = "STALE-STATE";
