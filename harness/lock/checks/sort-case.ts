import type { Limit } from "../../contracts/check.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { faultWindows, isInterruptingFault, listDataLossOrClockFaults } from "../../history/fault-windows.ts";
import { findingTag } from "../../results/causes.ts";
import { LOCK_FINDING_WARNINGS } from "../../verdict/warnings.ts";
import type { Anomaly, ClassifiedAnomaly, LockPropertyChecker } from "./checker.ts";
import type { LockRound } from "./round.ts";

export interface ClassifyAnomalyOptions {
  /**
   * The failure scenario under test, if any. It can pass only if its jobs and faults ran on time and provoked the
   * intended situation.
   */
  scenario?: Pick<Scenario, "reach" | "premises"> | undefined;
  /**
   * The kind of finding that a generated regression test looks for. It fails the test even if it is normally tolerated,
   * as a warning or as an acquire that returned after its TTL.
   */
  defect?: string | undefined;
}

/** The inputs for classifying an anomaly as a violation, a warning or not guaranteed. */
interface Facts {
  /** The condition, such as lost writes, under which no lock could have prevented the anomaly. */
  limit: Limit | undefined;
  /** True if no lock could have prevented the anomaly, and the plan tolerates such anomalies. */
  isExcused: boolean;
  /** True if the behavior is suspicious, but did no harm. */
  isHarmless: boolean;
  /** True if an emitted regression test looks for this anomaly's tag. */
  isKnownDefect: boolean;
  /** True if the scenario causes the anomaly on purpose. */
  isPremise: boolean;
  /** A fencing token refused the late write. */
  isFenced: boolean;
  /**
   * True if a self-renewing lock chose its own TTL and a scenario's fault interrupted it. Such a fault is sized for the
   * requested TTL, so it may outlast that lease through no defect of the lock. In the measured rounds, the lock's TTL
   * must cover the faults.
   */
  outlastsOwnTtl(): boolean;
}

/** The rules that classify an anomaly. The first match wins, and the default is a violation. */
const RULES: readonly [kind: ClassifiedAnomaly["kind"] | "ignored", applies: (facts: Facts) => boolean][] = [
  ["violation", ({ limit, isKnownDefect }) => limit === "late grant" && isKnownDefect],
  ["limit", ({ limit }) => limit === "late grant" || limit === "redelivery"],
  ["ignored", ({ isHarmless, isPremise, isExcused }) => isHarmless && (isPremise || isExcused)],
  ["violation", ({ isHarmless, isKnownDefect }) => isHarmless && isKnownDefect],
  ["warning", ({ isHarmless }) => isHarmless],
  ["limit", ({ isExcused, isPremise, isFenced }) => isExcused || isPremise || isFenced],
  ["limit", ({ limit, outlastsOwnTtl }) => limit === "outlived lease" && outlastsOwnTtl()],
];

/**
 * Classifies an anomaly as a violation, a warning or not guaranteed (`limit`). Returns an empty list if it is ignored.
 */
export function classifyAnomaly(
  found: Anomaly,
  round: LockRound,
  checker: LockPropertyChecker,
  options: ClassifyAnomalyOptions,
): ClassifiedAnomaly[] {
  if (checker.classes[found.tag]?.onlyInRounds && (options.scenario || round.plan.excusesLimits)) return [];
  const facts = gatherFacts(found, round, checker, options);
  const [kind = "violation"] = RULES.find(([, applies]) => applies(facts)) ?? [];
  if (kind === "ignored") return [];
  const limit = kind === "limit" ? (facts.limit ?? "outlived lease") : undefined;
  return [{ ...found, round, text: checker.classes[found.tag]!, property: checker.property, kind, limit }];
}

/** True if the lock chose its own TTL instead of using the requested one. */
const hasOwnTtl = ({ chosenTtlMs, capabilities, plan }: LockRound): boolean =>
  chosenTtlMs !== undefined && !(capabilities.keepsTtl && chosenTtlMs >= plan.ttlMs);

/**
 * Whether an earlier loss of keys, or a step of the server's clock, can explain an anomaly. A correct lock neither
 * crashes nor hangs when its keys are lost. A clock step can prolong a lease, so it does excuse a lack of progress.
 */
function mayFollowLostWrites(
  { tag, atNs }: Anomaly,
  { index }: LockRound,
  { property, classes }: LockPropertyChecker,
): boolean {
  const { despiteLostWrites, suspicion } = classes[tag]!;
  if (property === "no crash" || despiteLostWrites) return false;
  const needsClockStep = property === "progress" && !suspicion;
  return listDataLossOrClockFaults(index, 0, atNs).some(({ name }) => !needsClockStep || name === "server clock step");
}

function gatherFacts(
  found: Anomaly,
  round: LockRound,
  checker: LockPropertyChecker,
  { scenario, defect }: ClassifyAnomalyOptions,
): Facts {
  const { index, plan } = round;
  const text = checker.classes[found.tag]!;
  const limit = found.limit ?? (mayFollowLostWrites(found, round, checker) ? "lost writes" : undefined);
  return {
    limit,
    isExcused: Boolean(limit && plan.excusesLimits),
    isHarmless: (found.isHarmless ?? text.suspicion === true) && found.tag in LOCK_FINDING_WARNINGS,
    isKnownDefect: found.tag === defect,
    isPremise: scenario?.premises?.some((premise) => findingTag(premise) === found.tag) === true,
    isFenced: Boolean(text.harmlessWhenFenced && (scenario || plan.excusesLimits) && round.isFenced),
    outlastsOwnTtl: () =>
      scenario !== undefined &&
      hasOwnTtl(round) &&
      round.renewal === "auto" &&
      faultWindows(index).some(isInterruptingFault),
  };
}
