import type { Check, CheckedRun, Finding } from "../contracts/check.ts";
import { messageOf } from "../core/errors.ts";
import { findingTag } from "../results/causes.ts";
import { NOT_GUARANTEED_MESSAGES } from "../results/lock-limits.ts";
import { decidePassedOrUntested, mergeCoverageEvidence } from "../verdict/evidence.ts";
import type { Limit, Property } from "../verdict/property.ts";
import { explainDeviationFromPlan, whyMachineTooBusy, whyScenarioNotReached } from "./checks/as-planned.ts";
import type { ClassifiedAnomaly, LockPropertyChecker } from "./checks/checker.ts";
import { groupAnomaliesIntoFindings } from "./checks/findings.ts";
import { listUnreportedGrants } from "./checks/grants-without-ok.ts";
import { attachViolationCauses } from "./checks/incidents.ts";
import { findLostJobs, jobsChecker } from "./checks/jobs.ts";
import { lockCheckers, sortBySeverity } from "./checks/registry.ts";
import { analyzeLockRound, type LockRound } from "./checks/round.ts";
import { type ClassifyAnomalyOptions, classifyAnomaly } from "./checks/sort-case.ts";
import { listUnknownWrites } from "./checks/unknown-writes.ts";

export interface LockCheckResults {
  /** One row for each lock and property. */
  properties: Property[];
  /** The properties that are not in the table, with the reason: `fencing: the lock has no tokens`. */
  leftOut: string[];
  /** The violations, and the warnings that explain them. */
  findings: Finding[];
  /** Suspicious behavior that did no harm. */
  warnings: Finding[];
  /** Failures that no lock can prevent, which are reported as not guaranteed. */
  limits: Finding[];
  /** True if the lock failed in any way, even one that no lock can prevent. Redeliveries do not count. */
  broke: boolean;
  /**
   * The reasons why properties are inconclusive. `properties` already reflects them. They are also returned so that
   * they still apply after merging with rounds in which those properties passed.
   */
  doubts: InconclusiveReason[];
  /** A sentence for each check that threw. */
  checkErrors: string[];
}

/** Why a property cannot pass. If `arm` or `property` is absent, the reason applies to all locks or properties. */
export interface InconclusiveReason {
  arm?: string | undefined;
  property?: string | undefined;
  message: string;
}

export interface JudgeOptions extends ClassifyAnomalyOptions {
  /** The user's own checks. Each is a property. */
  checks?: readonly Check[] | undefined;
}

/**
 * Runs all correctness checks on a lock's recorded events. Every kind of lock run uses this function, so the same plan
 * and events always get the same verdict.
 */
export function judgeLock(run: CheckedRun, options: JudgeOptions = {}): LockCheckResults {
  const { plan, armRounds } = run;
  const { scenario, checks = [] } = options;
  const rounds = armRounds.map((armRound) => analyzeLockRound(armRound, plan));
  const doubts: InconclusiveReason[] = [];
  const checkErrors: string[] = [];
  /** Runs one check. If it throws, only its own property becomes inconclusive, and the other checks still count. */
  const guarded = <Found>(property: string, find: () => Found[]): Found[] => {
    try {
      return find();
    } catch (error) {
      checkErrors.push(`${CHECK_ERROR_PREFIX} ${property}: ${messageOf(error).replace(/\.$/, "")}.`);
      doubts.push({ property, message: checkErrors.at(-1)! });
      return [];
    }
  };
  let judged = rounds.flatMap((round) =>
    (round.isControl ? [jobsChecker] : lockCheckers).flatMap((checker) =>
      guarded(checker.property, () => {
        const { property } = checker;
        const arm = round.isControl ? undefined : round.index.armRound.arm;
        doubts.push(...(checker.doubts?.(round) ?? []).map((message) => ({ arm, property, message })));
        return (round.isControl ? findLostJobs(round) : checker.cases(round)).flatMap((found) =>
          classifyAnomaly(found, round, checker, options),
        );
      }),
    ),
  );
  if (scenario) {
    // Timing-dependent violations are inconclusive if the machine was too busy.
    const late = whyMachineTooBusy(armRounds, plan);
    const isInconclusive = (one: ClassifiedAnomaly) =>
      late !== undefined && one.kind === "violation" && one.text.timed === true;
    doubts.push(...judged.filter(isInconclusive).map(({ property }) => ({ property, message: late! })));
    judged = judged.filter((one) => !isInconclusive(one));
    const missed = explainDeviationFromPlan(armRounds) ?? whyScenarioNotReached(scenario, armRounds, plan);
    if (missed !== undefined) doubts.unshift({ message: missed });
  }
  judged = [...judged, ...listUnreportedGrants(judged)];
  const { findings, warnings, limits } = groupAnomaliesIntoFindings(judged);
  const locks = rounds.filter(({ isControl }) => !isControl);
  for (const check of checks) {
    const ofLocks = { plan, armRounds: locks.map(({ index }) => index.armRound) };
    for (const finding of guarded(check.name, () => ownFindings(check, ofLocks, doubts)))
      ({ violation: findings, warning: warnings, limit: limits })[finding.kind!].push(finding);
  }
  const { rows, leftOut } = tableOf(locks, checks, scenario !== undefined);
  return {
    properties: markInconclusive(attachViolationCauses(withViolations(rows, findings), judged), doubts),
    leftOut,
    findings: sortBySeverity(findings),
    warnings,
    limits,
    broke: findings.length > 0 || limits.some(({ limit }) => limit !== "redelivery"),
    doubts,
    checkErrors,
  };
}

/** The message prefix for a check that threw an error. */
export const CHECK_ERROR_PREFIX = "There was an error in a check:";

function ownFindings(check: Check, run: CheckedRun, doubts: InconclusiveReason[]): Finding[] {
  const { name: property } = check;
  if (
    check.needsTrace &&
    !run.armRounds.some(({ events }) => events.some(({ detail }) => detail?.kind === "command"))
  ) {
    doubts.push({ property, message: "This check needs a command trace. Use `--trace on`." });
    return [];
  }
  doubts.push(...(check.doubts?.(run) ?? []).map((message) => ({ property, message })));
  return check.check(run).map((finding) => {
    const { title = finding.class, why, fix, suspicion } = check.classes?.[finding.class] ?? {};
    const diagnosis = why === undefined ? undefined : ({ cause: why, certainty: "proven", fix } as const);
    const kind = finding.inherent ? "limit" : suspicion ? "warning" : "violation";
    return { title, diagnosis, ...finding, property, kind };
  });
}

/**
 * Marks each lock property as passed or not tested, by whether the run exercised it. Violations are applied later. A
 * single-scenario test omits the properties that it does not exercise.
 */
function tableOf(
  rounds: readonly LockRound[],
  checks: readonly Check[],
  isScenario: boolean,
): { rows: Property[]; leftOut: string[] } {
  const leftOut: { arm: string; name: string; why: string }[] = [];
  const rows = [...Map.groupBy(rounds, ({ index }) => index.armRound.arm)].flatMap(([arm, own]) => [
    ...lockCheckers.flatMap((checker): Property[] => {
      const row = weighRounds(arm, own, checker);
      if (typeof row === "object") return isScenario && hasNoOccasion(row, own, checker) ? [] : [row];
      leftOut.push({ arm, name: checker.property, why: row });
      return [];
    }),
    ...listUnknownWrites(arm, own),
    ...checks.map(({ name }) => {
      const evidence = { rounds: own.length, grants: own.some(({ holds }) => holds.length > 0) };
      return decidePassedOrUntested({ arm, name }, { claim: "lock: own check", evidence });
    }),
  ]);
  const lines = leftOut.map(({ arm, name, why }) => {
    const hasOtherReason = leftOut.some((other) => other.name === name && other.why !== why);
    return `${name}: ${why}${hasOtherReason ? ` (${arm})` : ""}`;
  });
  return { rows, leftOut: [...new Set(lines)] };
}

/** Returns a property's table row, or the reason why it is not applicable. */
function weighRounds(arm: string, rounds: readonly LockRound[], checker: LockPropertyChecker): Property | string {
  const answers = rounds.map(checker.tested);
  const ofRounds = answers.filter((answer) => typeof answer === "object");
  if (ofRounds.length === 0) return `${answers[0]}`;
  const claim = typeof checker.claim === "function" ? checker.claim(rounds) : checker.claim;
  const support = { claim, evidence: ofRounds.reduce(mergeCoverageEvidence) };
  return decidePassedOrUntested({ arm, name: checker.property }, support, () => checker.whyNotTested?.(rounds[0]!));
}

/**
 * True if an untested property is merely irrelevant to a failure scenario, and can be omitted. It must stay, and make
 * the verdict UNKNOWN, if it lacks any successful acquire or the lock's keys were not traced.
 */
function hasNoOccasion(row: Property, rounds: readonly LockRound[], { claim }: LockPropertyChecker): boolean {
  if (row.state !== "not tested") return false;
  if (claim === "lock: keys") return rounds.every(({ holds }) => holds.length === 0);
  return !row.missing?.includes("grants");
}

function withViolations(rows: readonly Property[], findings: readonly Finding[]): Property[] {
  const table = new Map(rows.map((row) => [`${row.arm}\n${row.name}`, row]));
  const violations = sortBySeverity(findings.filter(({ kind }) => kind === "violation"));
  for (const [id, own] of Map.groupBy(violations, ({ arm, property }) => `${arm}\n${property}`)) {
    const { arm, property: name = "", message } = own[0]!;
    table.set(id, { arm, name, state: "violated", message, findings: own.map(findingTag) });
  }
  return [...table.values()];
}

/** Marks each property with an inconclusive reason as not tested, unless it is violated. */
export function markInconclusive(properties: readonly Property[], doubts: readonly InconclusiveReason[]): Property[] {
  return properties.map((row) => {
    const { arm, name, state } = row;
    const doubt = doubts.find((one) => (one.arm ?? arm) === arm && (one.property ?? name) === name);
    return doubt && state !== "violated" ? { arm, name, state: "not tested", message: doubt.message } : row;
  });
}

/** Builds one "Not guaranteed" line for each lock and kind of tolerated failure. */
export function listNotGuaranteed(limits: readonly Pick<Finding, "arm" | "limit" | "property" | "message">[]): Limit[] {
  return [...Map.groupBy(limits, ({ arm, limit, property }) => `${arm}\n${limit ?? property}`).values()].map(
    ([first]) => {
      const { arm, limit, property, message } = first!;
      return {
        arm,
        property: limit === "lost writes" ? undefined : property,
        message: limit ? NOT_GUARANTEED_MESSAGES[limit] : message,
      };
    },
  );
}
