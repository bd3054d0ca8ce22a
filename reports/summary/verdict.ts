import { isOnlyStepped } from "../../harness/results/app-schema.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { type Defect, formatDefectTitle } from "../defects/defect.ts";
import { listDefects } from "../defects/list.ts";
import type { VerdictWording } from "../document.ts";
import { appHeadline } from "../documents/app.ts";
import { benchHeadline } from "../documents/bench.ts";
import { exploreHeadline } from "../documents/explore.ts";
import { simulationVerdict } from "../documents/simulation.ts";
import { escapeAndTruncate, formatInstant, plural } from "../format.ts";
import { isDecidedByAssertions } from "./assertions.ts";
import { comparisonVerdict } from "./compare.ts";
import { convergeHeadline, describeFailedSchedules } from "./converge.ts";
import { describeFailedLocks, lockRunHeadline as lockHeadline, lockVerdictReason } from "./lock.ts";
import { mainMatrixFailureCause, matrixStatusLabel, summarizeMatrixResult } from "./matrix.ts";

export function verdictWordingOf(result: Result): VerdictWording {
  const spoken = result.runningAt ? speakWhileRunning(result, result.runningAt) : speakOfFindings(result);
  if (result.kind !== "lock" || !result.lacksRedis) return spoken;
  const part = result.status === "failed" && spoken.reason ? "reason" : "headline";
  return { ...spoken, [part]: `${spoken[part]} This run was in virtual time, because no Redis was found.` };
}

function speakWhileRunning(result: Result, updatedAt: string): VerdictWording {
  const { headline } = speakOfFindings(result);
  const updated = `This page was written at ${formatInstant(updatedAt)}. Reload it after each round. If that time no longer changes, the run was killed.`;
  if (result.status === "failed") return { word: undefined, headline, reason: `The run continues. ${updated}` };
  const isJudged = result.kind !== "lock" || result.parts !== undefined;
  return {
    word: "running",
    headline: isJudged ? headline : "The first round has not been judged yet.",
    reason: updated,
  };
}

function speakOfFindings(result: Result): VerdictWording {
  const defects = listDefects(result);
  const hasKnown = result.known?.some(({ outcome }) => outcome === "occurred") ?? false;
  if (defects[0]) {
    const title = formatDefectTitle({ ...defects[0], ...labelFirstDefect(result, defects) });
    const reason = summarizeDefects(result, plural(defects.length, hasKnown ? "new defect" : "defect"), hasKnown);
    return { word: undefined, headline: `${escapeAndTruncate(title, 600)}.`, reason };
  }
  if (!hasKnown || result.kind === "simulation" || result.status === "interrupted") return speakByKind(result);
  return { word: undefined, headline: escapeAndTruncate(result.statusReason, 1000), reason: undefined };
}

/** The headline of `converge` begins with the data type. Its table of counterexamples has the numbers. */
function labelFirstDefect(result: Result, defects: readonly Defect[]): Pick<Defect, "number" | "subject"> {
  if (result.kind !== "converge") return { number: defects.length > 1 ? 1 : undefined };
  return { number: undefined, subject: defects[0]!.subject ?? result.crdts[0]?.name };
}

/** @param count such as `2 defects` */
function summarizeDefects(result: Result, count: string, hasKnown: boolean): string {
  const statusReason = escapeAndTruncate(result.statusReason, 1000);
  if (result.status !== "failed") return `${count} so far. ${statusReason}`;
  switch (result.kind) {
    case "app":
      return hasKnown ? `${count}.` : appHeadline(result);
    case "explore":
      return `${count} ${result.realTrials ? "on real processes" : `in ${plural(result.tried.schedules, "schedule")}`}.`;
    case "simulation":
      return result.mode === "search" && !result.simulations
        ? `${count} in ${plural(result.schedules, "schedule")}.`
        : statusReason;
    case "converge":
      return `${count}. ${describeFailedSchedules(result)}`;
    case "lock":
      return `${count}.${describeFailedLocks(result)}`;
    default:
      return `${count}.`;
  }
}

function speakByKind(result: Result): VerdictWording {
  const { statusReason: reason } = result;
  switch (result.kind) {
    case "app":
      return {
        word: undefined,
        headline: appHeadline(result),
        reason: isOnlyStepped(result) && result.status === "passed" ? undefined : reason,
        fix: result.help ?? undefined,
      };
    case "lock":
      return { word: undefined, headline: lockHeadline(result), reason: lockVerdictReason(result) };
    case "converge": {
      const next = result.baseline && result.status === "passed" ? ` ${NEXT_AFTER_BASELINE}` : "";
      return {
        word: undefined,
        headline: convergeHeadline(result),
        reason: saysMore(result) && !isDecidedByAssertions(result) ? `${reason}${next}` : undefined,
      };
    }
    case "matrix": {
      const word = matrixStatusLabel(result);
      const [headline = "", ...more] = summarizeMatrixResult(result);
      const cause = result.status === "interrupted" ? undefined : mainMatrixFailureCause(result);
      const where = cause && result.locks.length > 1 ? `, in ${escapeAndTruncate(cause.arm, 60)}` : "";
      const why = cause && `Look at this first${where}: ${cause.title}. ${cause.why}`;
      const said = [...more, why, word === undefined ? reason : cause && exitCodeSentence].filter(Boolean).join(" ");
      return { word, headline, reason: said === "" ? undefined : said, fix: cause?.fix };
    }
    case "compare":
      return comparisonVerdict(result);
    case "explore":
      return { word: undefined, headline: exploreHeadline(result), reason: undefined };
    case "simulation":
      return simulationVerdict(result);
    case "bench":
      return {
        word:
          result.status === "passed" && result.benchmarks.every(({ goal }) => goal === null) ? "measured" : undefined,
        headline: benchHeadline(result),
        reason: result.status === "failed" ? undefined : reason,
      };
  }
}

const NEXT_AFTER_BASELINE =
  "Next: `npx harness init` writes my-replicas.ts, a template for testing your own sync code.";

/** Added to a matrix's verdict, because readers might otherwise take exit code 0 to mean that all locks passed. */
const exitCodeSentence = "Only a defect in your own lock fails the command. Use `--fail-on` to change that.";

/**
 * Whether a convergence run's status reason adds to its headline. False if replicas failed, or if a `--zoo` run has a
 * verdict.
 */
function saysMore({ status, crdts }: Extract<Result, { kind: "converge" }>): boolean {
  if (status === "failed") return crdts.every(({ failures, mutant }) => failures.length === 0 && mutant === undefined);
  return status !== "passed" || crdts.every(({ mutant }) => mutant === undefined);
}
