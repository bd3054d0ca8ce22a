import { CLOCK_ORACLES } from "./clock-oracles.ts";
import { END_ORACLES, LAW_ORACLES } from "./end-oracles.ts";
import type { Oracle } from "./oracle.ts";
import { VALUE_ORACLES } from "./value-oracles.ts";

/** The runner checks CRASH and `RUNNER_ORACLES` itself. So these entries have only texts. */
const CRASH: Oracle = {
  name: "CRASH",
  title: "it threw, hung or broke the contract",
  tier: "step",
  summary: "The adapter threw, hung, ended its thread or broke the contract",
};

/** The oracle of data types whose failures cannot be repeated. */
export const NOT_REPEATABLE = "NOT-REPEATABLE";

/** The oracle of messages that are still refused in the final exchange. */
export const REFUSED = "REFUSED";

const RUNNER_ORACLES: readonly Oracle[] = [
  {
    name: NOT_REPEATABLE,
    title: "the same steps gave another result when they ran again",
    tier: "end",
    summary: "A schedule that had failed ran again, and passed or failed in another way",
  },
  {
    name: REFUSED,
    title: "a replica refuses what the others send in the end",
    tier: "end",
    summary: "In the final exchange, a replica still refuses a message when it has everything else",
  },
  {
    name: "REJECT-MUTATED",
    title: "a refused message changed something",
    tier: "step",
    summary: "A message that was refused changed the value, the state or the clock",
  },
  {
    name: "INPUT-MUTATED",
    title: "a message or an operation was changed",
    tier: "deep",
    summary: "A message changed after it was sent, or by being received, or apply() changed its operation",
  },
  {
    name: "ORDER",
    title: "an item of a list stands at a wrong place",
    tier: "step",
    summary: "An item does not stand where it was put, or two items stand in another order than before or elsewhere",
  },
  {
    name: "INTERLEAVED",
    title: "passages that two people typed at one place are mixed",
    tier: "end",
    summary: "Two people typed at one place at the same time, and their passages are mixed item by item",
  },
  {
    name: "CIRCLE",
    title: "nodes of a tree hang below each other in a circle",
    tier: "step",
    summary: "A node of a tree hangs below itself",
  },
  {
    name: "UNDO",
    title: "an undo did not take back exactly the last own operation",
    tier: "step",
    summary:
      "An undo took back somebody else's work, more than one operation, or nothing, or put an item back at another place",
  },
  {
    name: "VANISHED",
    title: "something vanishes while messages are missing",
    tier: "step",
    summary: "What a replica showed is gone while messages are missing, and no operation that came took it away",
  },
  {
    name: "NEGATIVE",
    title: "a bounded counter went below zero",
    tier: "step",
    summary: "A bounded counter shows less than zero",
  },
  {
    name: "RIGHTS",
    title: "more rights were given out than there are",
    tier: "step",
    summary: "The rights held and in flight exceed the value of a bounded counter",
  },
  {
    name: "UNIQUENESS",
    title: "one key was given out twice",
    tier: "step",
    summary: "Two claims of one key were both accepted",
  },
];

const APP_ORACLES: readonly Oracle[] = [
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
    summary: "With defineReplicas: only one replica has acted, and a sync or a restart took back what it showed",
  },
  {
    name: "CALM-RUN",
    title: "actions in turn end otherwise than without faults",
    tier: "end",
    summary:
      "With defineReplicas: no two actions were concurrent, but their sequential baseline ends with a different view",
  },
  {
    name: "CONCURRENT-LOSS",
    title: "all replicas lose one of two concurrent updates",
    tier: "end",
    summary:
      "With defineReplicas and losesNoUpdate: an action leaves no trace, although it matters in both serial orders",
  },
  {
    name: "REST-CHECK",
    title: "the view at rest failed its check",
    tier: "end",
    summary: "With defineReplicas: checkAtRest() threw or returned false",
  },
  {
    name: "LATE-JOINER",
    title: "a replica that joins late gets another view",
    tier: "end",
    summary: "With defineReplicas: a new replica syncs at the end, and shows something else than the others",
  },
];

/** All oracles, in the order in which they run. The first oracle that fails names the failure, so specific oracles come before general ones. */
export const ORACLES: readonly Oracle[] = [
  CRASH,
  ...CLOCK_ORACLES,
  ...RUNNER_ORACLES,
  ...VALUE_ORACLES,
  ...LAW_ORACLES,
  ...END_ORACLES,
  ...APP_ORACLES,
];
