import type { ConvergeFailure } from "../../results/converge-schema.ts";
import type { EventKind } from "../schedule/schedule.ts";

// Advice that follows from a counterexample. Each hint first says what the steps show, and then where to look.

/** The hints that do not depend on the oracle. */
export const hintsOf = (failure: ConvergeFailure): string[] =>
  // If shrinking was cut short, some steps may have nothing to do with the failure.
  [...(failure.shrinkingCutShort ? [] : [limitHint(failure), ...faultHints(failure)]), cutOffHint(failure)].filter(
    (hint) => hint !== undefined,
  );

/** Nearly all mistakes show within a dozen steps. A mistake that needs this many suggests a size limit. */
const MANY_STEPS = 50;

function limitHint({ eventsBefore, eventsAfter }: ConvergeFailure): string | undefined {
  // The length means nothing if the counterexample could not be shrunk, as with a hang.
  return eventsAfter >= MANY_STEPS && eventsAfter < eventsBefore
    ? `It takes all of these ${eventsAfter} steps. So look for a limit first, such as a list that keeps only its newest entries, or a number in one byte.`
    : undefined;
}

const FAULT_HINTS = {
  restore:
    "In these steps, a replica comes back from an old backup. Check that it gets again what it has forgotten, and that nobody relies on a number that it now gives out again.",
  amnesia:
    "In these steps, a replica loses everything. Check that it gets everything again, also the earlier operations of its own region.",
  restart: "In these steps, a replica restarts. Check what save() and load() leave out.",
  collect: "In these steps, a replica collects garbage. Check what collect() drops.",
} satisfies Partial<Record<EventKind, string>>;

function faultHints({ oracle, steps }: ConvergeFailure): string[] {
  // A hang is not shrunk, and an exception names its own cause.
  if (oracle === "CRASH") return [];
  return Object.entries(FAULT_HINTS).flatMap(([fault, hint]) => (steps.some(({ kind }) => kind === fault) ? hint : []));
}

function cutOffHint({ fieldType, expected, actual }: ConvergeFailure): string | undefined {
  const [right, shown] = [expected, actual].map((text) => Number(/-?\d+$/.exec(text)?.[0]));
  return fieldType === "counter" && right !== shown && (right! - shown!) % 2 ** 32 === 0
    ? "The sum is wrong by a multiple of 2^32. Look for operators such as `|`, which cut numbers off after 32 bits."
    : undefined;
}

const SURROGATE_PAIR = /[\u{10000}-\u{10ffff}]/u;

/** The advice for a replica that has only applied its own operations. Advice about merges would mislead here. */
export function fixWithoutMerge({ steps, failedAt, region, fieldType }: ConvergeFailure): string | undefined {
  const own = steps.filter((step) => step.region === region);
  if (failedAt >= steps.length || own.some(({ kind }) => kind !== "operation")) return undefined;
  const fix = "The replica has only applied its own operations. So look at apply() and value().";
  return fieldType === "list" && own.some(({ value = "" }) => SURROGATE_PAIR.test(value))
    ? `${fix} The text has a character of two UTF-16 units. Check that an index counts it as one item.`
    : fix;
}
