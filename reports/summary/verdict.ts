import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { capitalizeFirstWord, findingTag, GRANT_WITHOUT_KEY } from "../../harness/results/causes.ts";
import { listNewFindings, toKnownFindingEntries } from "../../harness/results/known.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import type { IdentifiedFinding } from "../../harness/results/tested.ts";
import { describeFindingKey } from "../../harness/verdict/finding-key.ts";
import type { VerdictWording } from "../document.ts";
import { appHeadline } from "../documents/app.ts";
import { benchHeadline } from "../documents/bench.ts";
import { exploreHeadline, failuresOfSearch } from "../documents/explore.ts";
import { simulationVerdict } from "../documents/simulation.ts";
import { escapeAndTruncate, joinWithAnd } from "../format.ts";
import { compareHeadline, comparisonVerdictLabel, suggestGitDiff, suggestMoreComparisonRounds } from "./compare.ts";
import { convergeHeadline, explainCounterexample, pickFeaturedCounterexample } from "./converge.ts";
import {
  describeSkippedTests,
  explainFailure,
  failuresOfLockRun,
  lockRunHeadline as lockHeadline,
  lockVerdictReason,
} from "./lock.ts";
import { mainMatrixFailureCause, matrixStatusLabel, summarizeMatrixResult } from "./matrix.ts";

export function verdictWordingOf(result: Result): VerdictWording {
  const spoken = offerAccept(speakOfFindings(result), result);
  if (result.kind !== "lock" || !result.lacksRedis) return spoken;
  return { ...spoken, headline: `${spoken.headline} This run was in virtual time, because no Redis was found.` };
}

/**
 * Suggests `harness accept` for a lock that fails open, as many do by design. That command accepts all of a run's findings, so it is
 * suggested only if there are no others.
 */
function offerAccept(spoken: VerdictWording, result: Result): VerdictWording {
  const found = result.status === "failed" ? listNewFindings(result) : [];
  const failsOpen = found.every(
    ({ cause, faults }) => cause === GRANT_WITHOUT_KEY && faults?.includes("redis-unavailable"),
  );
  if (found.length === 0 || !failsOpen) return spoken;
  const { fix = "Grant the lock only if Redis answers OK." } = spoken;
  const where = result.argv.some((word) => /^--out(=|$)/.test(word)) ? " with the same --out" : "";
  const offer = `If the lock deliberately fails open, run \`npx harness accept --reason 'Fails open'\`${where}.`;
  return { ...spoken, fix: `${fix} ${offer}` };
}

function speakOfFindings(result: Result): VerdictWording {
  const hasKnown = result.known?.some(({ outcome }) => outcome === "occurred");
  // A simulation's verdict needs no rewording for known findings, because it already describes only the new one.
  if (!hasKnown || result.kind === "simulation" || result.status === "interrupted") return speakByKind(result);
  if (result.status !== "failed") {
    const reason = result.kind === "lock" ? describeSkippedTests(result) : undefined;
    return { word: undefined, headline: escapeAndTruncate(result.statusReason, 1000), reason };
  }
  const found = toKnownFindingEntries(listNewFindings(result)).sort(faultFreeFirst);
  // One defect of a lock often occurs under several kinds of fault. The first is enough to show that it is new.
  const distinct = found.filter(
    ({ cause }, index) => !cause || found.findIndex((one) => one.cause === cause) === index,
  );
  const headline = escapeAndTruncate(
    `New, in addition to the known findings: ${joinWithAnd([...new Set(distinct.map(describeFindingKey))])}.`,
    400,
  );
  if (result.kind === "converge") return { ...speakByKind(result), headline };
  return {
    word: undefined,
    headline,
    reason: found[0] && describeNewFinding(found[0], result),
    fix: found[0]?.faults?.includes("redis-recovered") ? RESUME_LOCKING : findFixOfLockCause(result, found[0]?.cause),
  };
}

const faultFreeFirst = (a: IdentifiedFinding, b: IdentifiedFinding): number =>
  Number(b.faults?.length === 0) - Number(a.faults?.length === 0);

const RESUME_LOCKING =
  "Make the lock use Redis again after a failure. Look for a flag that an error handler sets, or a client that stops reconnecting.";

/** A lock's report keeps one example of each cause, and prefers one without faults. Any other example may be the accepted one. */
function describeNewFinding({ message, cause, faults = [] }: IdentifiedFinding, { known = [] }: Result): string {
  const sharesExample = cause !== undefined && faults.length > 0 && known.some((entry) => entry.cause === cause);
  const caveat = " This cause is accepted under other faults, so the timeline may show the accepted case.";
  return `${capitalizeFirstWord(message)}${sharesExample ? caveat : ""}`;
}

/** Finds the advice for one root cause of a lock's failures. The run's most severe failure may be an accepted one. */
function findFixOfLockCause(result: Result, cause: string | undefined): string | undefined {
  if (result.kind !== "lock" && result.kind !== "explore") return undefined;
  const failures = result.kind === "lock" ? failuresOfLockRun(result) : failuresOfSearch(result);
  return failures.find(({ root }) => findingTag(root) === cause)?.fix;
}

function speakByKind(result: Result): VerdictWording {
  const { statusReason: reason } = result;
  switch (result.kind) {
    case "app":
      return { word: undefined, headline: appHeadline(result), reason, fix: result.help ?? undefined };
    case "lock": {
      const failure = result.status === "failed" ? explainFailure(result) : undefined;
      return {
        word: undefined,
        headline: lockHeadline(result),
        reason: failure?.why ?? lockVerdictReason(result),
        fix: failure?.fix,
      };
    }
    case "converge": {
      const example = result.status === "failed" ? pickFeaturedCounterexample(result) : undefined;
      const next = result.baseline && result.status === "passed" ? ` ${NEXT_AFTER_BASELINE}` : "";
      const own = saysMore(result) ? `${reason}${next}` : undefined;
      return {
        word: undefined,
        headline: convergeHeadline(result),
        reason: example === undefined ? own : explainCounterexample(example),
        fix: example && diagnose(example.failure, example.crdt.regionIds)?.fix,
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
    case "compare": {
      const word = comparisonVerdictLabel(result);
      const settle = word === "inconclusive" ? suggestMoreComparisonRounds(result) : undefined;
      return {
        word,
        headline: compareHeadline(result, word === undefined),
        reason: `${word === undefined ? "" : checkOutcomes[result.status]}${reason}${settle === undefined ? "" : ` ${settle}`}`,
        fix: result.status === "failed" ? suggestGitDiff(result) : undefined,
      };
    }
    case "explore": {
      const [cause] = failuresOfSearch(result);
      return {
        word: undefined,
        headline: exploreHeadline(result),
        reason:
          cause &&
          `${escapeAndTruncate(result.lock, 60)}: ${cause.why} ${capitalizeFirstWord(cause.findings[0].message)}`,
        fix: cause?.fix,
      };
    }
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

/** States a comparison's exit code, which a verdict such as "inconclusive" does not reveal. */
const checkOutcomes = {
  passed: "This check passes (exit code 0). ",
  failed: "This check fails (exit code 1). ",
  unknown: "This check does not pass (exit code 2). ",
  interrupted: "",
};

const NEXT_AFTER_BASELINE =
  "Next: `npx harness init` writes my-replicas.ts, a template for testing your own sync code.";

/** Added to a matrix's verdict, because readers might otherwise take exit code 0 to mean that all locks passed. */
const exitCodeSentence = "This does not fail the command. Use `--fail-on` to change that.";

/** Whether a convergence run's status reason adds to its headline. False if replicas failed, or if a `--zoo` run has a verdict. */
function saysMore({ status, crdts }: Extract<Result, { kind: "converge" }>): boolean {
  if (status === "failed") return crdts.every(({ failures, mutant }) => failures.length === 0 && mutant === undefined);
  return status !== "passed" || crdts.every(({ mutant }) => mutant === undefined);
}
