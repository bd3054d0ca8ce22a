import type { Finding } from "../../contracts/check.ts";
import { findingTag, GRANT_WITHOUT_KEY, isProvenCause, nameRootCause } from "../../results/causes.ts";
import { deduplicateViolationIncidents, type ViolationIncident } from "../../verdict/incident.ts";
import type { Property } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import { lockCheckers } from "../checks/registry.ts";
import type { Defect } from "./defects.ts";
import type { ScheduleOutcome } from "./observe.ts";
import { type FindingGroup, isSymptomOfSameBug } from "./same-mistake.ts";
import { describeScheduleSteps, type Schedule } from "./schedule.ts";

/** Merges the property results of all schedules in a search. */
export class PropertyResultAggregator {
  /** One example of each failure that no lock can prevent. */
  readonly limits = new Map<string, Finding>();
  /** By property: the first reason why a schedule found it not applicable. */
  private readonly leftOut = new Map<string, string>();
  private unviolated: Property[] = [];
  /** The first violation of each property. */
  private readonly violations = new Map<string, Finding>();
  /**
   * The distinct violations of each property, with their causes and faults. `seen` is the root cause's finding, if the
   * schedule reported one.
   */
  private readonly incidents = new Map<string, (ViolationIncident & { seen: FindingGroup | undefined })[]>();

  /**
   * Records each violation in a schedule with its cause and faults. Schedules tried during shrinking are included,
   * because they show which faults a violation does not need.
   */
  addIncidents(schedule: Schedule, { properties, findings }: ScheduleOutcome): void {
    for (const row of properties) {
      if (row.state !== "violated" || !row.incidents) continue;
      const added = row.incidents.map((incident) => {
        const root = findings.find((one) => !one.inherent && findingTag(one) === incident.causes[0]);
        return { seen: root && { tag: findingTag(root), findings: [root], schedule }, ...incident };
      });
      this.incidents.set(row.name, deduplicateViolationIncidents([...(this.incidents.get(row.name) ?? []), ...added]));
    }
  }

  /**
   * Attaches the recorded violations to a failed property. One without a proven cause is attributed to the reported
   * defect that explains it.
   */
  private withIncidents(row: Property, defects: readonly Defect[]): Property {
    const incidents = this.incidents.get(row.name)?.map(({ seen, ...incident }): ViolationIncident => {
      if (!seen || isProvenCause(seen.findings[0]!.diagnosis) || seen.tag === GRANT_WITHOUT_KEY) return incident;
      if (incident.causes.length > 1) return incident;
      const mistakes = defects.filter(({ inherent }) => !inherent);
      const { tag } =
        mistakes.find((one) => one.tag === seen.tag) ??
        mistakes.find((one) => one.mistakenTags?.includes(seen.tag) || isSymptomOfSameBug(seen, one)) ??
        seen;
      return {
        ...incident,
        causes: [...new Set([seen.tag, nameRootCause(tag)])],
      };
    });
    return row.state === "violated" && incidents ? { ...row, incidents } : row;
  }

  /**
   * Merges one schedule's property results into the search's totals.
   * @param counts returns true if violations of this kind should be recorded
   */
  add(
    schedule: Schedule,
    { properties, findings, leftOut }: ScheduleOutcome,
    counts: (tag: string) => boolean = () => true,
  ): void {
    const rows = properties.flatMap((row): Property[] => {
      if (row.state === "violated") return [];
      return [row.state === "held" ? { ...row, tested: { schedules: 1, ...row.tested } } : row];
    });
    this.unviolated = mergePropertyResults([...this.unviolated, ...rows]);
    for (const line of leftOut) this.leftOut.getOrInsertComputed(line.split(":")[0]!, () => line);
    for (const finding of findings) {
      const { inherent, property = finding.check, limit = findingTag(finding) } = finding;
      if (inherent && !this.limits.has(limit)) this.limits.set(limit, finding);
      if (isViolation(finding) && counts(findingTag(finding)) && !this.violations.has(property))
        this.violations.set(property, {
          ...finding,
          message: [finding.message, ...describeScheduleSteps(schedule)].join(" "),
        });
    }
  }

  /**
   * Builds the final property table. A violation that no defect covers is returned in `further`. No fresh process has
   * confirmed it, so it counts only if there is also a confirmed defect.
   */
  result(defects: readonly Defect[]): { properties: Property[]; leftOut: string[]; further: Finding[] } {
    const confirmed = defects
      .flatMap(({ findings, consequences }) => [...findings, ...consequences])
      .filter(isViolation);
    const isShown = (name: string) => confirmed.length === 0 || confirmed.some((one) => propertyOf(one) === name);
    const further = [...this.violations].flatMap(([name, finding]) => (isShown(name) ? [] : [finding]));
    const violated = [...confirmed, ...further].map(
      (finding): Property => ({
        arm: finding.arm,
        name: propertyOf(finding),
        state: "violated",
        message: finding.message,
        findings: [findingTag(finding)],
      }),
    );
    // The user's own properties come last.
    const order = lockCheckers.map(({ property }) => property);
    const place = ({ name }: Property) => (order.includes(name) ? order.indexOf(name) : order.length);
    const properties = mergePropertyResults([...this.unviolated, ...violated]).sort((a, b) => place(a) - place(b));
    const leftOut = [...this.leftOut].flatMap(([name, line]) =>
      properties.some((row) => row.name === name) ? [] : line,
    );
    return { properties: properties.map((row) => this.withIncidents(row, defects)), leftOut, further };
  }
}

/**
 * True if a finding fails the run. Lists of findings also contain unavoidable failures, and warnings that explain a
 * violation.
 */
const isViolation = ({ inherent, kind }: Finding): boolean => !inherent && kind !== "warning";

const propertyOf = ({ property, check }: Finding): string => property ?? check;

/** Marks passed properties as not tested if the search was inconclusive. */
export const markIfInconclusive = (properties: readonly Property[], doubt: string | undefined): Property[] =>
  properties.map((row) =>
    doubt === undefined || row.state !== "held"
      ? row
      : { arm: row.arm, name: row.name, state: "not tested", message: doubt },
  );

/** The property table of an aborted search: its violations still count, and all other properties are not tested. */
export function propertiesOfAbortedSearch(arm: string, defects: readonly Defect[], message: string): Property[] {
  const untested = lockCheckers.map(({ property: name }): Property => ({ arm, name, state: "not tested", message }));
  return mergePropertyResults([...untested, ...new PropertyResultAggregator().result(defects).properties]);
}
