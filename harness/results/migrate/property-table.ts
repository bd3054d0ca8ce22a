// Adds a property table to results from version 0.1, which stored only checks and findings, so that reports handle one
// format.

import type { Limit, Property } from "../../verdict/property.ts";
import { warning } from "../../verdict/warnings.ts";
import type { AppResult } from "../app-schema.ts";
import { findingTag, type ShownFinding } from "../causes.ts";
import type { ConvergeResult } from "../converge-schema.ts";
import type { ExploreResult } from "../explore-schema.ts";
import type { LockResult } from "../lock-schema.ts";

type Result = LockResult | ExploreResult | AppResult | ConvergeResult;

/** Adds a missing property table, with one row for each check that ran. The stored verdict is unchanged. */
export function addMissingPropertyResults<Stored extends Result>(result: Stored): Stored {
  const isZoo = result.kind === "converge" && result.mode === "zoo";
  return result.properties === undefined && !isZoo ? { ...result, ...makeTable(result) } : result;
}

type Table = Pick<Result, "properties" | "limits" | "warnings">;

function makeTable(result: Result): Table {
  const { warnings } = result;
  const limits = result.findings
    .filter(({ inherent }) => inherent)
    .map(({ arm, message }): Limit => ({ arm, message }));
  switch (result.kind) {
    case "lock":
      return {
        properties: lockRows(result),
        limits: [...limits, ...leaseLimits(result)],
        warnings: [...warnings, ...unconfirmedMistakes(result).map((text) => warning("lock: findings", text))],
      };
    case "explore": {
      const tested = { schedules: result.tried.schedules };
      return { properties: checkRows(result, { checks: LOCK_CHECKS, tested }), limits, warnings };
    }
    case "app": {
      const checks = ["duplicates", "lost work"];
      return { properties: checkRows(result, { checks, tested: { jobs: result.jobs.done } }), limits, warnings };
    }
    case "converge":
      return { properties: oracleRows(result), warnings };
  }
}

/** The lock checks that every version of Holdfast ran. */
const LOCK_CHECKS = ["exclusion", "duplicates", "lost work"];

interface Subject {
  /** The lock or data type that was checked. Absent if the run tested only one subject. */
  arm?: string;
  checks: readonly string[];
  tested: Record<string, number>;
  /** Why a check without findings counts as not tested, even though the run has a verdict. */
  doubt?: string | undefined;
}

function checkRows(result: Result, subject: Subject): Property[] {
  const { arm, checks } = subject;
  const found: readonly ShownFinding[] = result.findings.filter((one) => !one.inherent && (arm ?? one.arm) === one.arm);
  return [...new Set([...checks, ...found.map(({ check }) => check)])].map((name): Property => {
    const own = found.filter(({ check }) => check === name);
    if (!own[0]) return rowWithoutFinding(result, name, subject);
    return { ...(arm && { arm }), name, state: "violated", message: own[0].message, findings: own.map(findingTag) };
  });
}

function rowWithoutFinding({ status, statusReason }: Result, name: string, { arm, tested, doubt }: Subject): Property {
  const named = { ...(arm && { arm }), name };
  const message = status === "unknown" || status === "interrupted" ? statusReason : doubt;
  return message === undefined ? { ...named, state: "held", tested } : { ...named, state: "not tested", message };
}

/** Builds the property table's rows for a lock result from 0.1. A no-lock baseline gets a row only if it lost work. */
function lockRows(result: LockResult): Property[] {
  const doubt =
    result.power?.enough === false
      ? "Even without a lock, too few jobs ran twice to show that the lock prevents duplicates."
      : undefined;
  return result.arms.flatMap(({ name: arm, role, jobs }) => {
    const checks = role === "lock" ? (result.checks ?? LOCK_CHECKS) : [];
    return checkRows(result, { arm, checks, tested: { jobs: jobs.offered }, doubt });
  });
}

function oracleRows(result: ConvergeResult): Property[] {
  return result.crdts.flatMap(({ name: arm, schedules, failed }) =>
    [...new Set([...result.oracles, ...Object.keys(failed)])].map((name): Property => {
      const count = failed[name];
      if (!count) return rowWithoutFinding(result, name, { arm, checks: [], tested: { schedules } });
      return {
        arm,
        name,
        state: "violated",
        message: `It failed in ${count} of ${schedules} schedules.`,
        findings: [name],
      };
    }),
  );
}

/** The "not guaranteed" note for each lock that passed the short-lease trial without fencing tokens. */
function leaseLimits({ status, trials = [] }: LockResult): Limit[] {
  const limited = trials.filter(({ scenario, fenced }) => status === "passed" && scenario === "short-lease" && !fenced);
  return limited.map(({ arm, renewed }) => ({
    arm,
    message: `A job can run twice if its lease ends while the worker is paused. ${renewed ? "Use" : "Renew the lock while the job runs, and use"} fencing tokens.`,
  }));
}

/** Describes the defects that were found only in virtual time, which version 0.1 did not count in its verdict. */
function unconfirmedMistakes({ explored = [], trials = [] }: LockResult): string[] {
  return explored.flatMap(({ arm, mistakes }) =>
    mistakes.flatMap((title) => {
      const verdict = trials.find((trial) => trial.arm === arm && trial.defect?.title === title)?.verdict;
      const unseen = verdict === "held" ? " that was not seen on real processes" : "";
      return verdict === "broke" ? [] : [`In virtual time, ${arm} had a defect${unseen}: ${title}.`];
    }),
  );
}
