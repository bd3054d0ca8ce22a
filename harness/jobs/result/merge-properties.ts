// Joins the verdicts of the stepped rows and of the timed trials, in a new run and in one that `harness check` judges
// again.
import { type AppResult, listCrashes } from "../../results/app-schema.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";

const SEVERITY_BY_STATE = { held: 0, "not tested": 1, violated: 2 };

/**
 * Merges properties with the same name, and keeps the worst state. "Not tested" beats a pass, because each kind of test
 * covers other faults.
 */
export function mergeProperties(properties: readonly Property[]): Property[] {
  return [...Map.groupBy(properties, ({ name }) => name).values()].map((same) => {
    const worst = same.toSorted((a, b) => SEVERITY_BY_STATE[b.state] - SEVERITY_BY_STATE[a.state])[0]!;
    if (same.length === 1 || worst.state === "not tested") return worst;
    if (worst.state === "held")
      return { ...worst, tested: Object.assign({}, ...same.map((one) => one.state === "held" && one.tested)) };
    return {
      ...worst,
      findings: [...new Set(same.flatMap((one) => (one.state === "violated" && one.findings) || []))],
    };
  });
}

/**
 * Replaces the timed part of a stored result. Stepped rows have no history, so they keep their stored outcome.
 * @param timed the timed trials, judged again
 */
export function replaceTimedTrials(stored: AppResult, timed: AppResult): AppResult {
  const { trials = [], properties, crashSteps, worker, redelivery } = stored;
  if (!crashSteps && !worker && !redelivery) return { ...timed, findings: keepSourceLines(stored, timed) };
  const steppedTrials = trials.filter(({ round }) => round === 0);
  const stepped = stored.findings.filter(({ story, trial }) => story || steppedTrials.some(({ id }) => id === trial));
  const hasOpenRow =
    crashSteps?.isPartial ||
    listCrashes(crashSteps).some(({ outcome }) => outcome === "unknown") ||
    worker?.rows.some(({ state }) => state === "not tested");
  const stands = ({ name, state }: Property) =>
    state === "held" ||
    !timed.properties.some((other) => other.name === name) ||
    (state === "violated" ? stepped.some(({ property }) => property === name) : hasOpenRow);
  const findPlace = ({ name }: Property) => properties.findIndex((other) => other.name === name);
  const merged = mergeProperties([...properties.filter(stands), ...timed.properties]).sort(
    (a, b) => findPlace(a) - findPlace(b),
  );
  const status = stored.status === "interrupted" ? stored.status : verdictOf(merged);
  return {
    ...stored,
    status,
    statusReason: status === stored.status || status !== timed.status ? stored.statusReason : timed.statusReason,
    properties: merged,
    findings: [...stepped, ...keepSourceLines(stored, timed)],
    trials: [...(timed.trials ?? []), ...steppedTrials],
  };
}

/** The history has no source lines, so a finding that is found again keeps its stored ones. */
const keepSourceLines = (stored: AppResult, timed: AppResult): AppResult["findings"] =>
  timed.findings.map((finding) => {
    const same = stored.findings.find(
      ({ trial, message, sources }) => sources && trial === finding.trial && message === finding.message,
    );
    return same ? { ...finding, evidence: same.evidence, sources: same.sources } : finding;
  });
