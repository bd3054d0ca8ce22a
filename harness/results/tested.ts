import { isDeepStrictEqual } from "node:util";
import { CLAIMED_ONCE, IDEMPOTENT } from "../contracts/app-scenario.ts";
import type { Proportion } from "../statistics/intervals.ts";
import { type FindingKey, uniqueFaultNames } from "../verdict/finding-key.ts";
import type { Property } from "../verdict/property.ts";
import type { AppResult } from "./app-schema.ts";
import { findingTag } from "./causes.ts";
import { findingKeyOfFailure } from "./converge-causes.ts";
import type { ConvergeFailure, ConvergeResult } from "./converge-schema.ts";
import type { ExploreResult } from "./explore-schema.ts";
import { lockFigures } from "./figures/lock.ts";
import { collectLockMeasurements } from "./figures/lock-figure.ts";
import type { LockResult } from "./lock-schema.ts";
import type { Result } from "./result-schema.ts";
import type { SimulationCounterexample, SimulationResult } from "./simulation-schema.ts";

/** The commands whose findings can be matched across runs. */
export const COMMANDS_WITH_KNOWN_FINDINGS = ["app", "app --virtual", "explore", "lock", "converge"] as const;
export type CommandWithKnownFindings = (typeof COMMANDS_WITH_KNOWN_FINDINGS)[number];

export interface FindingIdentity extends FindingKey {
  /** What was tested: a program's command line, or the name of a simulation, lock or CRDT. */
  subject: string;
  /** For a lock finding: the proportion of jobs that were duplicated or lost in the rounds. */
  size?: Proportion | undefined;
}

export interface IdentifiedFinding extends FindingIdentity {
  message: string;
  /** The number of the first schedule that produced this finding. */
  foundAfter?: number | undefined;
}

/** A run's findings and test coverage, as used by known findings and comparisons. */
export interface FindingsAndCoverage {
  command: CommandWithKnownFindings;
  subjects: readonly string[];
  found: readonly IdentifiedFinding[];
  /**
   * Whether this run injected a finding's faults and checked its property. Only then is the finding's absence
   * meaningful.
   * @param origin the run that produced the finding
   */
  hasTried(finding: FindingIdentity & Pick<IdentifiedFinding, "foundAfter">, origin?: Result): boolean;
}

/**
 * Extracts a result's findings and coverage. Undefined for result kinds whose findings cannot be matched across runs.
 */
export function readFindingsAndCoverage(result: Result): FindingsAndCoverage | undefined {
  switch (result.kind) {
    case "simulation":
      return result.simulations ? readSuite(result.simulations) : readSimulation(result);
    case "app":
      return readApp(result);
    case "lock":
    case "explore":
      return readLock(result);
    case "converge":
      return result.mode === "zoo" ? undefined : readConverge(result);
    default:
      return undefined;
  }
}

const isJudged = ({ properties = [], status }: Result, { property, subject }: FindingIdentity): boolean =>
  status !== "interrupted" &&
  properties.some(({ name, arm = subject, state }) => name === property && arm === subject && state !== "not tested");

export function identifyCounterexample(
  { property, kind: ownKind, alike = [], schedule, message, foundAfter }: SimulationCounterexample,
  { simulation: subject, isWarm }: SimulationResult,
): IdentifiedFinding[] {
  // A scenario's finding on real processes is identified by its actions or HTTP route, whichever fault exposes it
  // first. A finding with neither, such as a crash, is identified by its faults, or accepting it would cover the whole
  // service.
  const faults = isWarm && ownKind !== undefined ? undefined : uniqueFaultNames(schedule.faults);
  return [ownKind, ...alike].map((kind) => ({ subject, property, kind, faults, message, foundAfter }));
}

function readSimulation(result: SimulationResult): FindingsAndCoverage {
  const { simulation: subject, counterexample, passedOver = [], covered, struck, schedules, status } = result;
  const counterexamples = counterexample ? [counterexample, ...(result.further ?? [])] : [];
  const found = [
    ...counterexamples.flatMap((one) => identifyCounterexample(one, result)),
    ...passedOver.map((one) => ({ ...one, subject })),
  ];
  return {
    command: result.isWarm ? "app" : result.isApp ? "app --virtual" : "explore",
    subjects: [subject],
    found,
    hasTried({ property, kind, faults = [], foundAfter }, origin) {
      if (result.isWarm) {
        const isTested = (route: string) =>
          result.routes?.some((row) => row.route === route && row.grade !== "left out") ?? true;
        return (
          result.mode === "search" &&
          status === "passed" &&
          isJudged(result, { subject, property }) &&
          (kind?.split(" + ") ?? []).every(isTested)
        );
      }
      // Only a passing search shows that a finding is gone, because a failing one stops early. Property names are not
      // matched, since editing an assertion renames it.
      if (status !== "passed" || result.mode !== "search") return false;
      const isEnough = (together: readonly string[] | undefined) => faults.every((name) => together?.includes(name));
      if (faults.length > 0 && !(struck ?? [covered?.faults]).some(isEnough)) return false;
      // To show that a finding is gone, this search must get as far as the one that found it, or cover every command
      // pattern, because a fault causes failures only at some commands.
      const others = origin?.kind === "simulation" ? (origin.simulations ?? [origin]) : [];
      const other = others.find((one) => others.length === 1 || one.simulation === subject);
      // Schedule numbers are not comparable if either search was sharded.
      const isSplit = [result, other].some((one) => one?.shard ?? one?.shards);
      const isSameSearch =
        !isSplit && other?.seed === result.seed && isDeepStrictEqual(other.covered?.faults, covered?.faults);
      if (isSameSearch && foundAfter !== undefined) return schedules >= foundAfter;
      return faults.length === 0 || covered?.kindsCovered === covered?.kinds;
    },
  };
}

function readSuite(members: readonly SimulationResult[]): FindingsAndCoverage {
  const all = members.map(readSimulation);
  return {
    command: "explore",
    subjects: all.flatMap(({ subjects }) => subjects),
    found: all.flatMap(({ found }) => found),
    hasTried: (finding, origin) =>
      all.some(({ subjects, hasTried }) => subjects.includes(finding.subject) && hasTried(finding, origin)),
  };
}

/** Builds the name that identifies a tested program across runs, from its command and its `--role` options. */
export const formatProgramName = (command: readonly string[], roles: unknown = []): string =>
  [command.join(" "), roles].flat().filter(Boolean).join(", ");

/** Maps the two violations of a delivery guarantee, a lost job and a duplicate, to the names of their checks. */
const GUARANTEE_KINDS: Readonly<Record<string, string>> = { lost: "lost work", twice: "duplicates" };

/** Maps a violation kind of `harness app` (`lost`, `twice`) to the name of its check. */
export const checkNameOfViolationKind = (kind: string): string | undefined => GUARANTEE_KINDS[kind];

export const isGuaranteeKind = (kind: string): boolean => Object.values(GUARANTEE_KINDS).includes(kind);

export const appFindingKey = ({ check, property = check, fault }: AppResult["findings"][number]): FindingKey => ({
  property,
  kind: isGuaranteeKind(check) ? check : undefined,
  faults: fault === undefined ? undefined : fault === null ? [] : [fault],
});

function readApp(result: AppResult): FindingsAndCoverage {
  const { program, config, findings, trials = [], limits, redelivery } = result;
  const subject = formatProgramName(program, config.role);
  const ofRedelivery = redelivery && readSimulation({ ...redelivery, simulation: subject });
  return {
    command: "app",
    subjects: [subject],
    found: [
      ...findings.map((finding) => ({ ...appFindingKey(finding), subject, message: finding.message })),
      ...(ofRedelivery?.found ?? []),
    ],
    hasTried(finding) {
      const { property, faults } = finding;
      if (property === IDEMPOTENT || property === CLAIMED_ONCE) return ofRedelivery?.hasTried(finding) ?? false;
      const mayBeExcused = limits.some((limit) => limit.property === property);
      const hasStruck = (name: string) => {
        const own = trials.filter(({ fault }) => fault === name);
        // A fault counts as tested only if it hit every process role in at least one attempt. Attempts that miss are
        // retried.
        const isHit = ({ role }: (typeof own)[number]) => own.some((one) => one.struck && one.role === role);
        return own.length > 0 && own.every((trial) => isHit(trial) && !(mayBeExcused && trial.harm === "limit"));
      };
      return isJudged(result, { subject, property }) && faults?.every(hasStruck) === true;
    },
  };
}

/**
 * Lists the findings of the violated properties: one per recorded incident or, without incidents, one per finding
 * class.
 */
function keyByClass({ properties = [], findings }: Result): IdentifiedFinding[] {
  const ofRow = (row: Property): IdentifiedFinding[] => {
    if (row.state !== "violated") return [];
    const { arm: subject = "", name: property, findings: tags = [] } = row;
    if (row.incidents)
      return row.incidents.map(({ causes, ...incident }) => ({
        subject,
        property,
        ...incident,
        cause: causes.at(-1),
        causes,
      }));
    if (tags.length === 0) return [{ subject, property, message: row.message }];
    return tags.map((kind) => {
      const { message } = findings.find((one) => one.arm === subject && findingTag(one) === kind) ?? row;
      return { subject, property, kind, message };
    });
  };
  return properties.flatMap(ofRow);
}

const listArms = ({ properties = [] }: Result): string[] => [...new Set(properties.flatMap(({ arm }) => arm ?? []))];

/** Whether the trials or the search aimed faults at a lock. The timed faults of the rounds miss most defects. */
function hasAimedFaults(result: LockResult | ExploreResult, subject: string): boolean {
  if (result.kind === "explore" || !result.tests) return true;
  return result.tests.some(
    ({ name, arm, skipped }) => arm === subject && !skipped && ["trials", "search"].includes(name),
  );
}

function readLock(result: LockResult | ExploreResult): FindingsAndCoverage {
  const hadFaults = result.kind === "explore" || result.faults.some(({ injectedAtMs }) => injectedAtMs !== null);
  const hadAll = [result.config.skipFaults ?? []].flat().length === 0;
  return {
    command: result.kind,
    subjects: listArms(result),
    found: result.kind === "lock" ? listLockFindings(result) : keyByClass(result),
    hasTried: (finding) => hadFaults && hadAll && hasAimedFaults(result, finding.subject) && isJudged(result, finding),
  };
}

/** A missed limit of `--assert` is no finding. It cannot be accepted, because the user can change the limit. */
const keyWithoutLimits = (result: LockResult | ConvergeResult): IdentifiedFinding[] =>
  keyByClass(result).filter(({ property }) => !result.assertions?.some(({ text }) => text === property));

const listLockFindings = (result: LockResult): IdentifiedFinding[] =>
  keyWithoutLimits(result).map((found) => withSize(found, result));

/**
 * Adds the number of affected jobs to a lock finding: lost jobs for lost work, and duplicates for every other defect.
 */
function withSize(found: IdentifiedFinding, result: LockResult): IdentifiedFinding {
  const arm = result.arms.find(({ name }) => name === found.subject);
  const { read } = found.kind?.startsWith("lost work") ? lockFigures.lost : lockFigures.duplicates;
  return arm ? { ...found, size: read(collectLockMeasurements(result, arm)) } : found;
}

/** In results without a table of properties, the property is the oracle. */
const isOfOracle = ({ property, kind = property }: IdentifiedFinding, { oracle }: ConvergeFailure): boolean =>
  kind === oracle || kind.startsWith(`${oracle}: `);

const withFailure = (found: IdentifiedFinding, failure: ConvergeFailure): IdentifiedFinding => ({
  ...found,
  ...findingKeyOfFailure(failure),
  message: `Expected: ${failure.expected}. Shown: ${failure.actual}.`,
});

export const identifyFailure = (result: ConvergeResult, crdt: string, failure: ConvergeFailure): IdentifiedFinding[] =>
  keyByClass(result)
    .filter((found) => found.subject === crdt && isOfOracle(found, failure))
    .map((found) => withFailure(found, failure));

function readConverge(result: ConvergeResult): FindingsAndCoverage {
  return {
    command: "converge",
    subjects: listArms(result),
    found: keyWithoutLimits(result).flatMap((found) => {
      const { failures = [] } = result.crdts.find(({ name }) => name === found.subject) ?? {};
      const own = failures.filter((failure) => isOfOracle(found, failure));
      return own.length === 0 ? found : own.map((failure) => withFailure(found, failure));
    }),
    hasTried: (finding) => isJudged(result, finding),
  };
}
