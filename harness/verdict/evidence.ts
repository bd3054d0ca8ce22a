import { type PropertyKind, REQUIRED_EVIDENCE, type RequiredEvidence } from "./needs.ts";
import type { Property } from "./property.ts";

/** Which of the required test cases have run, such as `{ "pay + cancel": true, "pay + pay": false }`. */
export type TestCaseChecklist = Readonly<Record<string, boolean>>;

/**
 * Counts of what a run exercised, such as `{ grants: 120 }`, which show that a pass is not vacuous. There may be more
 * entries than a property needs. Where a count would be meaningless, the entry is a boolean, which reports do not show.
 */
export type CoverageEvidence = Readonly<Record<string, number | boolean | TestCaseChecklist>>;

/**
 * Counts of what a run exercised for one property. `claim` selects which counts must be nonzero for the property to
 * pass.
 */
export interface PropertyEvidence {
  claim: PropertyKind;
  evidence: CoverageEvidence;
}

type Unviolated = Exclude<Property, { state: "violated" }>;

/** The most test cases that a "not tested" message lists by name. */
const MOST_NAMED = 5;

/**
 * Decides whether an unviolated property passed (`held`) or was not tested. No other function lets a property pass.
 * @param explain returns a more specific message for missing evidence than the one in `REQUIRED_EVIDENCE`
 */
export function decidePassedOrUntested(
  named: Pick<Property, "name" | "arm">,
  { claim, evidence }: PropertyEvidence,
  explain?: (unit: string) => string | undefined,
): Unviolated {
  const needs: RequiredEvidence = REQUIRED_EVIDENCE[claim];
  const missing = Object.keys(needs).filter((unit) => !isEnough(evidence[unit]));
  const [first] = missing;
  if (first === undefined) {
    const counts = Object.entries(evidence).flatMap(([unit, seen]) =>
      typeof seen === "boolean" ? [] : [[unit, countSeen(seen)]],
    );
    return { ...named, state: "held", tested: Object.fromEntries(counts) };
  }
  const message = `${explain?.(first) ?? needs[first]}${describeOpen(first, evidence[first])}`;
  return { ...named, state: "not tested", message, missing };
}

/** The evidence of two runs together. Counts add up, and an entry of a checklist is done if either run did it. */
export function mergeCoverageEvidence(one: CoverageEvidence, other: CoverageEvidence): CoverageEvidence {
  const both = { ...one };
  for (const [unit, seen] of Object.entries(other)) {
    const before = both[unit];
    if (typeof seen === "object") both[unit] = uniteChecklists(before, seen);
    else both[unit] = typeof seen === "number" ? countSeen(before) + seen : seen || before === true;
  }
  return both;
}

type EvidenceValue = CoverageEvidence[string] | undefined;

function uniteChecklists(before: EvidenceValue, added: TestCaseChecklist): TestCaseChecklist {
  const united = new Map(Object.entries(before ?? {}));
  for (const [name, isDone] of Object.entries(added)) united.set(name, isDone || united.get(name) === true);
  return Object.fromEntries(united);
}

const countSeen = (seen: EvidenceValue = 0): number =>
  typeof seen === "object" ? Object.values(seen).filter(Boolean).length : Number(seen);

const listOpen = (seen: EvidenceValue): string[] =>
  typeof seen === "object" ? Object.keys(seen).filter((name) => !seen[name]) : [];

const isEnough = (seen: EvidenceValue): boolean => countSeen(seen) > 0 && listOpen(seen).length === 0;

function describeOpen(unit: string, seen: EvidenceValue): string {
  const open = listOpen(seen);
  if (open.length === 0) return "";
  const more = open.length > MOST_NAMED ? `, and ${open.length - MOST_NAMED} more` : "";
  const share = `${open.length} of ${open.length + countSeen(seen)} ${unit}`;
  return ` Missing: ${share} (${open.slice(0, MOST_NAMED).join(", ")}${more}).`;
}
