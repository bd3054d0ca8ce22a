import type { ConvergeFailure } from "../../results/converge-schema.ts";
import { CLOCK_ORACLES } from "./clock-oracles.ts";
import { END_ORACLES, LAW_ORACLES } from "./end-oracles.ts";
import { fixWithoutMerge, hintsOf } from "./hints.ts";
import type { Oracle } from "./oracle.ts";
import { VALUE_ORACLES } from "./value-oracles.ts";

/** The runner checks CRASH and `RUNNER_ORACLES` itself. So these entries have only texts. */
const CRASH: Oracle = {
  name: "CRASH",
  title: "it threw, hung or broke the contract",
  fix: "Read the error and correct the data type or its adapter. The command below runs the same steps again.",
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
    fix: "Take ids, times and random numbers from `context`. Keep all state in the replica, and none in the module. Until then, no other counterexample of this type is reliable.",
    tier: "end",
    summary: "A schedule that had failed ran again, and passed or failed in another way",
  },
  {
    name: REFUSED,
    title: "a replica refuses what the others send in the end",
    fix: "Refuse a message only for a temporary reason. In the end, all links and clocks are right, and every replica sends everything again.",
    tier: "end",
    summary: "In the final exchange, a replica still refuses a message when it has everything else",
  },
  {
    name: "REJECT-MUTATED",
    title: "a refused message changed something",
    fix: "Check the whole message before you change anything, or work on a copy.",
    tier: "step",
    summary: "A message that was refused changed the value, the state or the clock",
  },
  {
    name: "INPUT-MUTATED",
    title: "a message or an operation was changed",
    fix: "Copy what you take out of a message or an operation, and what you put into a message.",
    tier: "deep",
    summary: "A message changed after it was sent, or by being received, or apply() changed its operation",
  },
  {
    name: "ORDER",
    title: "an item of a list stands at a wrong place",
    fix: "Give each item of a list a position that never changes, and sort by it everywhere.",
    fixOf: fixWithoutMerge,
    tier: "step",
    summary: "An item does not stand where it was put, or two items stand in another order than before or elsewhere",
  },
  {
    name: "INTERLEAVED",
    title: "passages that two people typed at one place are mixed",
    fix: "Let each item remember the item behind which it was typed, and keep it there. If each item of the list stands for itself, declare `mayInterleave`.",
    tier: "end",
    summary: "Two people typed at one place at the same time, and their passages are mixed item by item",
  },
  {
    name: "CIRCLE",
    title: "nodes of a tree hang below each other in a circle",
    fix: "Bring all moves into one order that every replica agrees on, and leave out a move that would close a circle.",
    tier: "step",
    summary: "A node of a tree hangs below itself",
  },
  {
    name: "UNDO",
    title: "an undo did not take back exactly the last own operation",
    fix: "Keep a list of what was done at this replica alone, and undo by a new operation against the newest entry.",
    tier: "step",
    summary:
      "An undo took back somebody else's work, more than one operation, or nothing, or put an item back at another place",
  },
  {
    name: "VANISHED",
    title: "something vanishes while messages are missing",
    tier: "step",
    summary: "What a replica showed is gone while messages are missing, and no operation that came took it away",
    fix: "Show the old value until the new one can be shown: apply an operation and what it replaces together.",
  },
  {
    name: "NEGATIVE",
    title: "a bounded counter went below zero",
    fix: "Let a replica take away only what it holds rights for.",
    tier: "step",
    summary: "A bounded counter shows less than zero",
  },
  {
    name: "RIGHTS",
    title: "more rights were given out than there are",
    fix: "Take rights off the sender in the same step that puts them into a message, and accept each message once.",
    tier: "step",
    summary: "The rights held and in flight exceed the value of a bounded counter",
  },
  {
    name: "UNIQUENESS",
    title: "one key was given out twice",
    fix: "Let one region alone decide about a key, or confirm a claim only after all others have answered.",
    tier: "step",
    summary: "Two claims of one key were both accepted",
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
];

/** What helps against a failure of a data type. Undefined if an oracle of the user found it. */
export function fixOfFailure(failure: ConvergeFailure): string | undefined {
  const oracle = ORACLES.find(({ name }) => name === failure.oracle);
  const fixes: Readonly<Record<string, string>> = oracle?.fixes ?? {};
  const fix = oracle?.fixOf?.(failure) ?? fixes[failure.fieldType ?? ""] ?? oracle?.fix;
  return fix && [...hintsOf(failure), fix].join(" ");
}
