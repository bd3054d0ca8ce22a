import { isOnlyStepped } from "../../harness/results/app-schema.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { describeFindingKey, type KnownFinding } from "../../harness/verdict/finding-key.ts";
import type { Limit, Property } from "../../harness/verdict/property.ts";
import { isKnownViolation } from "../../harness/verdict/verdict.ts";
import type { Defect } from "../defects/defect.ts";
import type { ReportDocument, TextTone } from "../document.ts";
import { escapeAndTruncate, formatNumber, joinWithAnd, plural } from "../format.ts";

/** The table of properties, as every report shows it. */
export interface PropertyTable {
  groups: readonly PropertyGroup[];
  /** A sentence that lists what the run did not cover. */
  leftOut: string | undefined;
  /** The failures reported as "not guaranteed", one line each. */
  limits: readonly string[];
  /** The assumptions that affected a verdict, one line each. */
  assumptions: readonly string[];
  /** The known findings. Those that differ only in their faults share a line. */
  known: readonly KnownFindingLine[];
}

export interface KnownFindingLine {
  outcome: KnownFinding["outcome"];
  label: string;
  text: string;
}

/** The properties of one lock or data type. */
export interface PropertyGroup {
  /** The lock or data type, or undefined if the run tested only one. */
  arm: string | undefined;
  rows: readonly PropertyRow[];
  /** The test coverage of the properties that passed: `179 hand-overs, 1,311 schedules`. */
  tested: string;
}

export interface PropertyRow {
  name: string;
  state: Property["state"] | "known violation";
  /** The property's test count, its violation, or the reason why it was not tested. */
  detail: string;
  /** The defects that violate this property. */
  defects: readonly Defect[];
  /** Lines of evidence other than history events. */
  evidence: readonly string[];
  limits: readonly string[];
}

/** A sign for each state, so that colour is not the only signal. */
export const PROPERTY_STATE_SYMBOLS: Readonly<Record<PropertyRow["state"], { sign: string; tone: TextTone }>> = {
  held: { sign: "✓", tone: "good" },
  violated: { sign: "✗", tone: "bad" },
  "known violation": { sign: "!", tone: "strong" },
  "not tested": { sign: "?", tone: "strong" },
};

/** Displays the stored state "held" as "passed", because a reader would confuse it with holding a lock. */
export const propertyStateLabel = (state: string): string => (state === "held" ? "passed" : state);

/**
 * Displays the property name "calm run" as "sequential baseline". The stored name cannot change, because users' scripts
 * read it.
 */
export const propertyDisplayName = (name: string): string => name.replace(/^calm run(?=s?$)/, "sequential baseline");

/** An extra "not tested" row, so that an interrupted run's table does not look like a pass. */
const REST_OF_RUN: PropertyRow = {
  name: "the rest of the run",
  state: "not tested",
  detail: "A check that had passed until the interruption could still fail in a full run.",
  defects: [],
  evidence: [],
  limits: [],
};

function addRestOfRun(groups: readonly PropertyGroup[]): PropertyGroup[] {
  if (groups.length > 1) return [...groups, { arm: "all", rows: [REST_OF_RUN], tested: "" }];
  return groups.map((group) => ({ ...group, rows: [...group.rows, REST_OF_RUN] }));
}

/**
 * The properties that a table of situations shows row by row. A tick for "exactly once" would contradict a repeat that
 * is not guaranteed.
 */
const OF_SITUATIONS = / once$|^(idempotent|each fault)$/;

const joinLines = (text: string): string => text.replace(/\s*\n\s*/g, " ");

/** Builds the property table. Undefined for results without properties, such as comparisons. */
export function propertyTableOf(
  result: Pick<Result, "status" | "properties" | "leftOut" | "limits" | "assumptions" | "known">,
  { defects = [], totals, hasSituations }: Pick<ReportDocument, "defects" | "totals" | "hasSituations"> = {},
): PropertyTable | undefined {
  const { properties = [], leftOut = [], limits = [], assumptions = [] } = result;
  if (properties.length === 0) return undefined;
  const listDefectsOf = ({ name, arm }: Property): Defect[] =>
    defects.filter(({ findings }) =>
      findings.some(({ property, subject }) => property === name && subject === (arm ?? subject)),
    );
  const arms = Map.groupBy(properties, ({ arm = "" }) => arm);
  const lineOf = ({ arm, message }: Limit) =>
    escapeAndTruncate(arms.size > 1 && arm !== undefined ? `${arm}: ${message}` : message, 1000);
  const rowOf = (property: Property): PropertyRow => ({
    name: escapeAndTruncate(propertyDisplayName(property.name)),
    state: isKnownViolation(property) ? "known violation" : property.state,
    detail: property.state === "held" ? testedText([property]) : escapeAndTruncate(joinLines(property.message), 1500),
    defects: listDefectsOf(property),
    evidence:
      property.state === "violated" && listDefectsOf(property).length === 0
        ? (property.evidence ?? []).map((line) => escapeAndTruncate(line, 1000))
        : [],
    limits: limits
      .filter(({ arm = property.arm, property: name }) => arm === property.arm && name === property.name)
      .map(({ message }) => escapeAndTruncate(message, 1000)),
  });
  const groups: PropertyGroup[] = [...arms].map(([arm, own]) => ({
    arm: arms.size > 1 && arm !== "" ? escapeAndTruncate(arm, 200) : undefined,
    rows: own.filter(({ name, state }) => !(hasSituations && state === "held" && OF_SITUATIONS.test(name))).map(rowOf),
    tested: testedText(
      own,
      unitsOf(own).size > MAX_UNITS ? own.find(({ state }) => state === "held") : undefined,
      totals,
    ),
  }));
  return {
    groups: result.status === "interrupted" ? addRestOfRun(groups) : groups,
    leftOut:
      leftOut.length === 0 || hasSituations
        ? undefined
        : `Not covered: ${escapeAndTruncate(leftOut.join("; "), 1000)}.`,
    limits: [...new Set(limits.map(lineOf))],
    assumptions: assumptions.map(({ message, override }) =>
      escapeAndTruncate(`${message} To replace this assumption: ${override}`, 1000),
    ),
    known: listKnown(result.known ?? [], arms.size > 1),
  };
}

const KNOWN_WORDS = {
  occurred: { label: "Known", says: "" },
  "no harm": {
    label: "Known, and no longer seen",
    says: " This finding did not recur in this run. If it is fixed, remove it from the known-findings file.",
  },
  "not tested": { label: "Known, and not tested", says: "" },
} as const;

function listKnown(known: readonly KnownFinding[], namesSubjects: boolean): KnownFindingLine[] {
  const alike = Map.groupBy(known, ({ outcome, subject, property, kind, cause, causes, reason, faults }) =>
    JSON.stringify([outcome, subject, property, kind, cause, causes, reason, Boolean(faults?.length)]),
  );
  return [...alike.values()].map((same) => {
    const { outcome, subject, reason, ...key } = same[0]!;
    const others = same.slice(1).map(({ faults }) => (faults?.length ? `, ${faults.join(" + ")}` : ""));
    const { label, says } = KNOWN_WORDS[outcome];
    const text = `${namesSubjects ? `${subject}: ` : ""}${describeFindingKey(key)}${others.join("")}.${says}`;
    return { outcome, label, text: escapeAndTruncate(reason ? `${text} Reason: ${reason}` : text, 1500) };
  });
}

const MAX_UNITS = 3;
/**
 * The highest test count per unit among the passed properties. Counts are not summed, because the same events test
 * every property.
 */
function unitsOf(properties: readonly Property[]): Map<string, number> {
  const most = new Map<string, number>();
  for (const property of properties) {
    if (property.state !== "held") continue;
    for (const [unit, count] of Object.entries(property.tested)) most.set(unit, Math.max(count, most.get(unit) ?? 0));
  }
  return most;
}

/**
 * Formats the properties' test counts, such as `179 hand-overs, 1,311 schedules`.
 * @param sample if set, only this property's units are listed
 */
function testedText(properties: readonly Property[], sample?: Property, totals: ReportDocument["totals"] = {}): string {
  const named = unitsOf(sample ? [sample] : properties);
  return [...unitsOf(properties)]
    .filter(([unit]) => named.get(unit))
    .map(([unit, count]) => {
      const total = Math.max(count, totals[unit] ?? 0);
      const name = propertyDisplayName(unit);
      const all = plural(total, escapeAndTruncate(name.replace(/s\b/, ""), 60), escapeAndTruncate(name, 60));
      return count < total ? `tested in ${formatNumber(count)} of ${all}` : all;
    })
    .join(", ");
}

/** Lists the names of the properties in a given state, such as `mutual exclusion and jobs`. */
export const listPropertyNamesInState = (state: Property["state"], properties: readonly Property[] = []): string =>
  joinWithAnd([
    ...new Set(
      properties
        .filter((one) => one.state === state)
        .map(({ name }) => escapeAndTruncate(propertyDisplayName(name), 80)),
    ),
  ]);

/**
 * The assumptions on which a violation may rest. Those that name only other properties, or that help replicas to
 * converge, do not.
 */
export function listAssumptionsOfFailure(result: Result): Result["assumptions"] {
  // The worker test assumes only retries and idempotency keys, which favour the worker.
  if (result.kind === "app" && isOnlyStepped(result)) return [];
  const { kind, assumptions = [], properties = [] } = result;
  const violated = properties.flatMap(({ name, state }) => (state === "violated" ? `"${name}"` : []));
  return assumptions.filter(({ message }) =>
    /" would |would otherwise violate "/.test(message)
      ? violated.some((name) => message.includes(name))
      : kind !== "converge",
  );
}
