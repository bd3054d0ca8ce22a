import { type CommandFault, describeFault, NO_BUSY_LOOP } from "../contracts/command-fault.ts";
import { decidePassedOrUntested, mergeCoverageEvidence, type PropertyEvidence } from "../verdict/evidence.ts";
import { uniqueFaultNames } from "../verdict/finding-key.ts";
import { REQUIRED_EVIDENCE } from "../verdict/needs.ts";
import type { Assumption, Limit, Property } from "../verdict/property.ts";
import { isNewViolation } from "../verdict/verdict.ts";
import { type Warning, warning } from "../verdict/warnings.ts";
import type { ScheduleRunResult } from "./observed.ts";
import { NO_CRASH_PROPERTY, RUNS_TO_END_PROPERTY, type Violation } from "./properties.ts";

const MAX_CRASHES = 3;
/** The size of the largest fault combination to record. Larger combinations are too numerous to store. */
const MAX_COMBINED_FAULTS = 3;

/**
 * Accumulates the results of all schedules of one simulation, to report each property as passed, violated or not
 * tested.
 */
export class SearchResultAggregator {
  schedules = 0;
  /** Element N counts the schedules in which N faults were injected. */
  readonly schedulesByFaults: number[] = [];
  private readonly seenLimits: { limit: Limit; example: readonly CommandFault[] }[] = [];
  readonly assumptions: Assumption[] = [];
  private readonly held = new Map<string, number>();
  private readonly support = new Map<string, PropertyEvidence>();
  private readonly situations = new Map<string, number>();
  private readonly untestedReasons = new Map<string, string>();
  private readonly crashes = new Set<string>();
  private readonly faultCombinations = new Map<string, string[]>();
  /** For each property with a known violation, the first message. */
  private readonly known = new Map<string, string>();
  private hasBeenCutShort = false;
  /**
   * The warnings to report, keyed by what they are about. Only the first for each key is kept, because many schedules
   * repeat them.
   */
  private readonly warningsBySubject = new Map<string, Warning>();
  readonly masked = new Set<string>();

  /** The combinations of fault names injected in schedules that ran to completion. */
  get struck(): string[][] {
    return [...this.faultCombinations.values()];
  }

  /**
   * The distinct failures that are reported as not guaranteed, each with the shortest fault sequence that caused it, if
   * known.
   */
  get limits(): readonly Limit[] {
    return this.seenLimits.map(({ limit, example }) => {
      const faults = example.map((fault) => describeFault(fault)).join(" ");
      return faults ? { ...limit, message: `${limit.message} Shortest example: ${faults}` } : limit;
    });
  }

  noteLimit(limit: Limit, example: readonly CommandFault[] = []): void {
    const known = this.seenLimits.find((one) => isSameLimit(one.limit, limit));
    const sumMs = (faults: readonly CommandFault[]) => faults.reduce((sum, { ms = 0 }) => sum + ms, 0);
    if (!known) this.seenLimits.push({ limit, example });
    else if ((example.length - known.example.length || sumMs(example) - sumMs(known.example)) < 0)
      Object.assign(known, { limit, example });
  }

  add(run: ScheduleRunResult): void {
    const { checked, situations, violation, gap, crashes, struck, passedOver = [], isCutShort, remarks } = run;
    for (const { needsExample, ...limit } of remarks?.limits ?? []) this.noteLimit(limit, needsExample ? struck : []);
    for (const assumption of remarks?.assumptions ?? [])
      if (!this.assumptions.some(({ name }) => name === assumption.name)) this.assumptions.push(assumption);
    this.schedules += 1;
    while (this.schedulesByFaults.length <= struck.length) this.schedulesByFaults.push(0);
    this.schedulesByFaults[struck.length]! += 1;
    if (gap !== undefined) {
      this.markUntested(RUNS_TO_END_PROPERTY, gap);
      return;
    }
    this.noteKnown(passedOver);
    for (const [subject, text] of Object.entries(remarks?.warnings ?? {}))
      if (!this.warningsBySubject.has(subject)) this.warningsBySubject.set(subject, text);
    for (const { name, message } of remarks?.untested ?? []) this.markUntested(name, message);
    for (const field of remarks?.masked ?? []) this.masked.add(field);
    this.hasBeenCutShort ||= isCutShort === true;
    // A schedule that stopped at a violation, new or known, does not count as having run to completion.
    const hasEnded = !violation && !isCutShort;
    for (const name of checked)
      if (name !== violation?.property && (hasEnded || name !== RUNS_TO_END_PROPERTY))
        this.held.set(name, (this.held.get(name) ?? 0) + 1);
    for (const [name, support] of Object.entries(run.support ?? {})) this.addSupport(name, support);
    const names = uniqueFaultNames(struck);
    if (hasEnded && names.length > 0 && names.length <= MAX_COMBINED_FAULTS)
      this.faultCombinations.set(names.join(), names);
    for (const [name, wasReached] of Object.entries(situations))
      this.situations.set(name, (this.situations.get(name) ?? 0) + Number(wasReached));
    for (const crash of crashes) if (this.crashes.size < MAX_CRASHES) this.crashes.add(crash);
  }

  /** Adds evidence for a property, from a run or from the search as a whole. */
  addSupport(name: string, { claim, evidence }: PropertyEvidence): void {
    this.support.set(name, {
      claim,
      evidence: mergeCoverageEvidence(this.support.get(name)?.evidence ?? {}, evidence),
    });
  }

  noteKnown(violations: readonly Pick<Violation, "property" | "message">[]): void {
    for (const { property, message } of violations) if (!this.known.has(property)) this.known.set(property, message);
  }

  /** Marks a property as not tested. The first reason stays. */
  markUntested(name: string, message: string): void {
    if (!this.untestedReasons.has(name)) this.untestedReasons.set(name, message);
  }

  /**
   * Builds the property table, with violations first and built-in properties last. If the search stopped at a
   * violation, no property passes.
   * @param further the remaining violations of a search that continued, in which case other properties can pass
   */
  properties(violation?: Violation, further?: readonly Violation[]): Property[] {
    const rows = new Map<string, Property>();
    for (const [name, support] of violation && !further ? [] : this.gatherSupport())
      rows.set(name, decidePassedOrUntested({ name }, support));
    for (const [name, message] of this.known) rows.set(name, { ...makeViolated(name, message), isKnown: true });
    if (!violation && this.hasBeenCutShort && !this.held.has(RUNS_TO_END_PROPERTY))
      rows.set(RUNS_TO_END_PROPERTY, { name: RUNS_TO_END_PROPERTY, state: "not tested", message: ALL_CUT_SHORT });
    for (const [name, message] of this.untestedReasons) rows.set(name, { name, state: "not tested", message });
    const violations = violation ? [violation, ...(further ?? [])] : [];
    for (const { property } of violations) rows.delete(property);
    for (const { property, message } of violations)
      if (!rows.has(property)) rows.set(property, makeViolated(property, message));
    const rank = (row: Property) => (isNewViolation(row) ? -1 : Number(isBuiltInProperty(row.name)));
    return [...rows.values()].sort((a, b) => rank(a) - rank(b));
  }

  /**
   * Collects, for each property, the counts that show it was exercised. Without more specific counts, it uses the
   * number of schedules that checked it.
   */
  private gatherSupport(): Map<string, PropertyEvidence> {
    const all = new Map<string, PropertyEvidence>();
    const hasDoneAnything = [...this.held.keys(), ...this.situations.keys(), ...this.known.keys()].some(
      (name) => name !== RUNS_TO_END_PROPERTY,
    );
    for (const [name, schedules] of this.held) {
      const claim = name === RUNS_TO_END_PROPERTY ? "simulation: end" : "simulation: check";
      all.set(name, {
        claim,
        evidence: { schedules, evaluations: schedules > 0, "processes or assertions": hasDoneAnything },
      });
    }
    for (const [name, schedules] of this.situations)
      all.set(name, { claim: "simulation: situation", evidence: { schedules, occurrences: schedules > 0 } });
    for (const [name, { claim, evidence }] of this.support)
      all.set(name, { claim, evidence: { schedules: this.held.get(name) ?? 0, ...evidence } });
    return all;
  }

  /** The "not tested" note for the properties that were not fully checked, because a violation stopped the search. */
  nameUnfinished({ property }: Violation): string[] {
    const names = [...new Set([...this.held.keys(), ...this.situations.keys()])].filter(
      (name) =>
        name !== property && !this.untestedReasons.has(name) && !this.known.has(name) && !isBuiltInProperty(name),
    );
    const listed = names.length > 0 ? ` (${names.map((name) => `"${name}"`).join(", ")})` : "";
    return [`the other properties${listed}, because the first violation ends the run`];
  }

  /**
   * Lists the search's warnings, including processes that crashed after a fault.
   * @param areCrashesFindings true to omit the crashes, because they are already reported as findings
   */
  warnings(areCrashesFindings = false): Warning[] {
    const assertsNothing = this.held.has(RUNS_TO_END_PROPERTY) && [...this.held.keys()].every(isBuiltInProperty);
    return [
      ...(assertsNothing
        ? [
            warning(
              "simulation: no assertions",
              "The simulation used neither sim.always nor node:assert, so only an error that it throws can fail it.",
            ),
          ]
        : []),
      ...this.warningsBySubject.values(),
      ...(areCrashesFindings ? [] : [...this.crashes]).map((crash) =>
        warning("simulation: crash after a fault", `After a fault, ${crash}`),
      ),
    ];
  }
}

/** Strips numbers, because the message of one tolerated failure has different times and job ids in each schedule. */
const withoutFigures = (message: string): string => message.replace(/\d[\d.,]*/g, "");
const isSameLimit = (one: Limit, other: Limit): boolean =>
  one.property === other.property && withoutFigures(one.message) === withoutFigures(other.message);

function makeViolated(name: string, text: string): Extract<Property, { state: "violated" }> {
  const [message = "", ...evidence] = text.split("\n").filter((line) => line.trim() !== "");
  return { name, state: "violated", message, evidence };
}

const ALL_CUT_SHORT =
  "Every schedule ended at a known finding, so nothing after that point was tested. Fix the finding, or check that condition with sim.always, which does not stop a schedule.";
export const isBuiltInProperty = (name: string): boolean =>
  name === RUNS_TO_END_PROPERTY || name === NO_CRASH_PROPERTY || name === NO_BUSY_LOOP;
export const CONDITION_NEVER_TRUE_MESSAGE = REQUIRED_EVIDENCE["simulation: situation"].occurrences;
