import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { faultWindows } from "../../history/fault-windows.ts";
import { indexRoundEvents } from "../../history/round-index.ts";
import { capitalizeFirstWord, groupByCause } from "../../results/causes.ts";
import type { FaultTimeSpan } from "../../results/matrix-schema.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { findingClassOf } from "../checks/registry.ts";
import { judgeLock } from "../judge.ts";
import type { MatrixCellOutcome } from "./cells.ts";

interface CellRecord {
  plan: LockPlan;
  scenario: Scenario;
  armRounds: readonly ArmRound[];
  durationMs: number;
}

/**
 * Checks the recorded events of one lock in one scenario, and reduces the result to one verdict for the matrix table.
 */
export function judgeMatrixCell({ plan, scenario, armRounds, durationMs }: CellRecord): MatrixCellOutcome {
  const { properties, findings: found, warnings, limits } = judgeLock({ plan, armRounds }, { scenario });
  const hung = onlyHung(found);
  const findings = hung ? found.toSorted((a, b) => Number(isHang(b)) - Number(isHang(a))) : found;
  const noticed = [...warnings, ...limits.filter(({ limit }) => limit === "late grant")];
  const outcome = { checks: [...new Set([...findings, ...noticed].map(({ check }) => check))], durationMs, findings };
  switch (verdictOf(properties)) {
    case "failed": {
      const faults = selectTimelineFaults(armRounds, plan.roundMs);
      // The table also shows what no lock can prevent. Judging again as a search does leaves only the defects.
      const isOwn = plan.arms.some(({ lock }) => !isBuiltInWorkload(lock));
      const excused = isOwn && judgeLock({ plan: { ...plan, excusesLimits: true }, armRounds }, { scenario });
      const isDefect = (excused && verdictOf(excused.properties) === "failed") || undefined;
      return { verdict: hung ? "hung" : "broke", reason: describeFindings(findings), ...outcome, faults, isDefect };
    }
    case "unknown":
      return {
        verdict: "unknown",
        reason: properties.find((row) => row.state === "not tested")?.message ?? "It was cut short.",
        ...outcome,
      };
    case "passed": {
      const notes = noticed.map(
        (one) => ` ${one.kind === "limit" ? "Not guaranteed" : "Warning"}: ${findingClassOf(one)?.title}.`,
      );
      return {
        verdict: "held",
        reason: `The situation under test occurred, and no property was violated.${notes.join("")}`,
        ...outcome,
      };
    }
  }
}

const isHang = (finding: Finding): boolean => findingClassOf(finding)?.hang === true;

/** True if a hanging call explains all findings: it also blocks other workers, and leaves jobs undone. */
const onlyHung = (findings: readonly Finding[]): boolean =>
  findings.some(isHang) &&
  findings.every((finding) => isHang(finding) || ["liveness", "lost work"].includes(finding.check));

/** Describes the most severe finding, followed by the titles of the others. */
function describeFindings(findings: readonly Finding[]): string {
  const [worst, ...others] = groupByCause(findings, findingClassOf);
  if (worst === undefined) return "";
  const also = others.length > 0 ? ` Also: ${others.map(({ title }) => title).join("; ")}.` : "";
  return `${worst.title}. ${capitalizeFirstWord(worst.findings[0].message)}${also}`;
}

/** How many faults a report shows beside a finding. */
const MAX_FAULTS = 40;
/** Timelines omit faults that last longer than this fraction of the round, because they explain no particular event. */
const NEARLY_ALL = 0.8;

/** The faults that a report draws beside the events of a finding. */
export function selectTimelineFaults(armRounds: readonly ArmRound[], roundMs: number): FaultTimeSpan[] {
  return armRounds
    .flatMap((round) => faultWindows(indexRoundEvents(round)))
    .filter(({ startNs, endNs }) => endNs - startNs <= NEARLY_ALL * roundMs * 1e6)
    .slice(0, MAX_FAULTS)
    .map(({ name, target, startNs, endNs }) => ({ name, target, fromNs: startNs, toNs: endNs }));
}
