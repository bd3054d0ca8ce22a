import { deduplicateViolationIncidents, type ViolationIncident } from "./incident.ts";
import type { Property } from "./property.ts";

export type Verdict = "passed" | "failed" | "unknown";

type Row = Pick<Property, "state"> & { isKnown?: boolean | undefined };

export const isNewViolation = ({ state, isKnown }: Row): boolean => state === "violated" && !isKnown;
export const isKnownViolation = ({ state, isKnown }: Row): boolean => state === "violated" && isKnown === true;

/**
 * Derives a verdict from a property table. An empty table is unknown, and an accepted violation does not fail the run.
 */
export function verdictOf(properties: readonly Row[]): Verdict {
  if (properties.some(isNewViolation)) return "failed";
  return properties.length > 0 && properties.every(({ state }) => state !== "not tested") ? "passed" : "unknown";
}

/**
 * Merges property results from several rounds, trials or schedules. Any violation wins. Otherwise a property passes if
 * any attempt tested it, and the counts are summed.
 */
export function mergePropertyResults(properties: readonly Property[]): Property[] {
  const attempts = Map.groupBy(properties, ({ arm = "", name }) => `${arm}\n${name}`);
  return [...attempts.values()].map((same) => same.reduce(mergeTwo));
}

function mergeTwo(first: Property, second: Property): Property {
  if (first.state === "violated" && second.state === "violated") {
    if (first.isKnown && !second.isKnown) return second;
    const findings = [...new Set([...(first.findings ?? []), ...(second.findings ?? [])])];
    if (first.incidents || second.incidents)
      return {
        ...first,
        findings,
        incidents: deduplicateViolationIncidents([first, second].flatMap(listViolationIncidents)),
      };
    return findings.length === 0 ? first : { ...first, findings };
  }
  if (first.state === "held" && second.state === "held") {
    const tested = { ...first.tested };
    for (const [unit, count] of Object.entries(second.tested)) tested[unit] = (tested[unit] ?? 0) + count;
    return { ...first, tested };
  }
  return WEIGHT[second.state] > WEIGHT[first.state] ? second : first;
}

/**
 * Lists the ways in which a property was violated. A finding whose cause was not analyzed, such as a crash in a
 * benchmark, is listed without causes.
 */
export const listViolationIncidents = ({
  incidents,
  findings = [],
  message,
}: Extract<Property, { state: "violated" }>): ViolationIncident[] =>
  incidents ?? findings.map((kind) => ({ kind, causes: [], message }));

const WEIGHT = { "not tested": 0, held: 1, violated: 2 } as const;
