import type { Check, CheckedRun, Finding } from "../contracts/check.ts";
import type { Scenario } from "../contracts/scenario.ts";
import { faultWindows, isInterruption } from "../history/fault-windows.ts";
import { indexRound, lockRounds } from "../history/round-index.ts";
import { groupByCause, tagOf } from "../results/causes.ts";
import type { Property } from "../verdict/property.ts";
import { renewalOf } from "./checks/hold-commands.ts";
import { holdsOf } from "./checks/holds.ts";
import { linearizability, linearizabilityWithin } from "./checks/linearizability.ts";
import { checkRegistry, classOf, runChecks, showHarm } from "./checks/registry.ts";
import { excused, isLimit } from "./matrix/judge-cell.ts";

export interface Judgement {
  /** One row for each lock and property. */
  properties: Property[];
  /** The violations, and the warnings that explain them. */
  findings: Finding[];
  /** What looks wrong, and did no harm. */
  warnings: Finding[];
  /** What no lock can prevent. */
  limits: Finding[];
  /** True: something broke, if only by a limit. */
  broke: boolean;
  /** A sentence for each check that threw. */
  checkErrors: string[];
}

export interface JudgeOptions {
  scenario?: Pick<Scenario, "reach" | "premises"> | undefined;
  /** A tag that counts as a violation, also if it is a warning or a limit. An emitted test names it. */
  defect?: string | undefined;
  /** The user's own checks. */
  checks?: readonly Check[] | undefined;
}

const PROPERTIES: Readonly<Record<string, readonly string[]>> = {
  "mutual exclusion": ["exclusion", "late effects"],
  ownership: ["ownership"],
  "valid grant": ["validity"],
  renewal: ["renewal"],
  release: ["orphan lock"],
  progress: ["liveness", "hang", "linearizability"],
  fencing: ["fencing"],
  jobs: ["duplicates", "lost work"],
  "no crash": ["hygiene"],
};

const builtIn = checkRegistry.map((check) => (check === linearizability ? linearizabilityWithin(1_000) : check));

/** Judges rounds of locks. The same plan and events always get the same judgement. */
export function judgeLock(
  run: CheckedRun,
  { scenario = { reach: [] }, defect, checks = [] }: JudgeOptions = {},
): Judgement {
  const { plan } = run;
  const { findings: found, notJudged } = runChecks(run, [...builtIn, ...checks]);
  const rounds = lockRounds(run).map(indexRound);
  const holds = rounds.flatMap(holdsOf);
  const hasTokens = holds.some(({ acquire }) => acquire.end.fencingToken !== undefined);
  const isCalm =
    !rounds.flatMap(faultWindows).some(isInterruption) &&
    plan.rounds.every(({ arrivals }) => arrivals.every(({ durationUs }) => durationUs < plan.ttlMs * 1_000));
  const relevant = found.filter(({ inherent, check }) => !inherent && !(isCalm && check === "late effects"));
  const unexcused = relevant.filter((one) => !excused(one, scenario, hasTokens && plan.excusesLimits === true));
  const isLimited = (one: Finding) =>
    tagOf(one) !== defect &&
    (!unexcused.includes(one) ||
      (plan.excusesLimits && !isCalm && rounds.some((index) => isLimit(one, relevant, index))));
  const marked = (finding: Finding, kind: Finding["kind"]): Finding => ({
    ...finding,
    kind,
    inherent: kind === "limit" || undefined,
    property: Object.keys(PROPERTIES).find((name) => PROPERTIES[name]!.includes(finding.check)) ?? finding.check,
  });
  const counting = relevant.filter((one) => !isLimited(one));
  const harmful = groupByCause(counting, classOf)
    .map((cause) => counting.filter((one) => cause.findings.includes(one)))
    .filter((group) => showHarm(group) || group.map(tagOf).includes(defect ?? ""))
    .flat();
  const findings = counting.filter((one) => harmful.includes(one)).map((one) => marked(one, "violation"));
  const isOffered = (name: string) =>
    name === "fencing" ? hasTokens : name !== "renewal" || rounds.some((index) => renewalOf(index) !== "none");
  const properties = [...new Set(rounds.map(({ armRound }) => armRound.arm))].flatMap((arm) =>
    Object.keys(PROPERTIES).flatMap((name): Property[] => {
      const own = findings.filter((one) => one.arm === arm && one.property === name);
      if (own[0]) return [{ arm, name, state: "violated", message: own[0].message, findings: own.map(tagOf) }];
      const tested = { grants: holds.filter(({ acquire }) => acquire.end.arm === arm).length };
      if (tested.grants === 0) return [{ arm, name, state: "not tested", message: "The lock was never granted." }];
      return isOffered(name) ? [{ arm, name, state: "held", tested }] : [];
    }),
  );
  return {
    properties,
    findings,
    warnings: counting.filter((one) => !harmful.includes(one)).map((one) => marked(one, "warning")),
    limits: relevant.filter(isLimited).map((one) => marked(one, "limit")),
    broke: showHarm(unexcused),
    checkErrors: notJudged.map(({ check, error }) => `The check ${check} threw an error: ${error.split("\n")[0]}.`),
  };
}
