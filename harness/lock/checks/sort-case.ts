import type { Limit } from "../../contracts/check.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { brokenAssumptionsBetween, faultWindows, isInterruption } from "../../history/fault-windows.ts";
import { tagOf } from "../../results/causes.ts";
import type { Case, Checker } from "./checker.ts";
import type { SortedCase } from "./findings.ts";
import type { LockRound } from "./round.ts";

export interface SortOptions {
  /** The rounds are a run of this scenario. They must be on time, and what it needs must happen. */
  scenario?: Pick<Scenario, "reach" | "premises"> | undefined;
  /** A tag that counts as a violation, also if it is a warning or a late grant. An emitted test names it. */
  defect?: string | undefined;
}

/** All that decides what a case counts as. */
interface Facts {
  /** What no lock can prevent here. */
  limit: Limit | undefined;
  /** The case has a limit, and the plan accepts limits. */
  isExcused: boolean;
  /** It looks wrong, and did no harm. */
  isHarmless: boolean;
  /** An emitted test looks for exactly this. */
  isKnownDefect: boolean;
  /** The scenario causes it on purpose. */
  isPremise: boolean;
  /** A fencing token refused the late write. */
  isFenced: boolean;
  /** A lock that renews a short TTL of its own choice cannot outlast the faults that were sized for the TTL of the plan. */
  outlastsOwnTtl(): boolean;
}

/** The first rule that applies decides. If none does, the case is a violation. */
const RULES: readonly [kind: SortedCase["kind"] | "ignored", applies: (facts: Facts) => boolean][] = [
  ["violation", ({ limit, isKnownDefect }) => limit === "late grant" && isKnownDefect],
  ["limit", ({ limit }) => limit === "late grant" || limit === "redelivery"],
  ["ignored", ({ isHarmless, isPremise, isExcused }) => isHarmless && (isPremise || isExcused)],
  ["violation", ({ isHarmless, isKnownDefect }) => isHarmless && isKnownDefect],
  ["warning", ({ isHarmless }) => isHarmless],
  ["limit", ({ isExcused, isPremise, isFenced }) => isExcused || isPremise || isFenced],
  ["limit", ({ limit, outlastsOwnTtl }) => limit === "outlived lease" && outlastsOwnTtl()],
];

/** Decides whether a case is a violation, a warning or a limit. The list is empty if it is none of them. */
export function sortCase(found: Case, round: LockRound, checker: Checker, options: SortOptions): SortedCase[] {
  const facts = gatherFacts(found, round, checker, options);
  const [kind = "violation"] = RULES.find(([, applies]) => applies(facts)) ?? [];
  if (kind === "ignored") return [];
  const limit = kind === "limit" ? (facts.limit ?? "outlived lease") : undefined;
  return [{ ...found, round, text: checker.classes[found.tag]!, property: checker.property, kind, limit }];
}

/** A lock that was given the TTL of the plan, and uses it, has made no choice. */
const hasOwnTtl = ({ chosenTtlMs, capabilities, plan }: LockRound): boolean =>
  chosenTtlMs !== undefined && !(capabilities.keepsTtl && chosenTtlMs >= plan.ttlMs);

function gatherFacts(found: Case, round: LockRound, checker: Checker, { scenario, defect }: SortOptions): Facts {
  const { index, plan } = round;
  const text = checker.classes[found.tag]!;
  const isAfterLoss = checker.property !== "no crash" && brokenAssumptionsBetween(index, 0, found.atNs).length > 0;
  const limit = found.limit ?? (isAfterLoss && !text.despiteLostWrites ? "lost writes" : undefined);
  return {
    limit,
    isExcused: Boolean(limit && plan.excusesLimits),
    isHarmless: found.isHarmless ?? text.suspicion === true,
    isKnownDefect: found.tag === defect,
    isPremise: scenario?.premises?.some((premise) => tagOf(premise) === found.tag) === true,
    isFenced: Boolean(text.harmlessWhenFenced && (scenario || plan.excusesLimits) && round.isFenced),
    outlastsOwnTtl: () => hasOwnTtl(round) && round.renewal === "auto" && faultWindows(index).some(isInterruption),
  };
}
