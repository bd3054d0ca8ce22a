import type { Check, CheckedRun, Finding, FindingClass } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { groupBy } from "../../core/collections.ts";
import { indexRound } from "../../history/round-index.ts";
import { tagOf } from "../../results/causes.ts";
import { duplicates } from "./duplicates.ts";
import { exclusion } from "./exclusion.ts";
import { fencing } from "./fencing.ts";
import { hang } from "./hang.ts";
import { chosenTtlMs } from "./hold-commands.ts";
import { hygiene } from "./hygiene.ts";
import { lateEffects } from "./late-effects.ts";
import { linearizability } from "./linearizability.ts";
import { liveness } from "./liveness.ts";
import { lostWork } from "./lost-work.ts";
import { orphanLock } from "./orphan-lock.ts";
import { ownership } from "./ownership.ts";
import { renewal } from "./renewal.ts";
import { withSenders } from "./trace-senders.ts";
import { validity } from "./validity.ts";

/** Every check, in the order in which findings are shown. */
export const checkRegistry: readonly Check[] = [
  exclusion,
  duplicates,
  lostWork,
  lateEffects,
  validity,
  ownership,
  renewal,
  fencing,
  linearizability,
  liveness,
  hang,
  orphanLock,
  hygiene,
];

type Kind = Pick<Finding, "check" | "class">;

/** What is known about the class of a finding. Undefined: only another version has this check or class. */
export const classOf = ({ check, class: kind }: Kind): FindingClass | undefined =>
  checkRegistry.find(({ name }) => name === check)?.classes[kind];

/** True: a busy machine can cause the finding. */
const isTimed = (finding: Kind): boolean =>
  classOf(finding)?.timed === true || checkRegistry.some(({ name, timed }) => timed === true && name === finding.check);

/**
 * The findings that count although the machine was too busy: those that do not depend on times, and their reasons. So a
 * finding that depends on times can explain a verdict, but never decides it.
 */
export function certainFindings(findings: readonly Finding[]): Finding[] {
  const reasons = findings
    .filter((finding) => !isTimed(finding))
    .flatMap((finding) => classOf(finding)?.followsFrom ?? []);
  return findings.filter((finding) => !isTimed(finding) || reasons.includes(tagOf(finding)));
}

/**
 * True if the findings show real harm, such as two holders at once or a lock that nobody gets. A suspicion is not
 * enough: a command that looks wrong may be right in a lock of a new design.
 */
export const showHarm = (findings: readonly Finding[]): boolean =>
  findings.some((finding) => !isSuspicion(finding) || isTheft(finding));

const isSuspicion = (finding: Kind): boolean =>
  classOf(finding)?.suspicion ??
  checkRegistry.some(({ name, suspicions }) => suspicions === true && name === finding.check);

/** One worker took away the key of another, which had the lock and went on as if it still did. */
export function isTheft({ check, evidence }: Finding): boolean {
  const holder = evidence.find(({ op, phase }) => op === "acquire" && phase === "ok")?.worker;
  const thief = evidence.at(-1)?.detail?.worker;
  return check === "ownership" && holder !== undefined && thief !== undefined && holder !== thief;
}

/** True for a command that was seen. A gap in the trace is no command. */
export const isTraced = ({ op, detail }: HistoryEvent): boolean => op === "trace" && detail?.kind !== "gap";

export interface CheckOutcome {
  findings: Finding[];
  /** Names of the checks that ran. A check that needs a command trace is left out if the run has none. */
  judged: string[];
  /** Checks that threw: their property was not judged, so the run cannot pass. */
  notJudged: { check: string; error: string }[];
  /** What checks could not judge, and why, as sentences. */
  doubts: string[];
}

/** Runs checks over a history. If a check throws an error, the others still run, and their findings count. */
export function runChecks(run: CheckedRun, checks: readonly Check[] = checkRegistry): CheckOutcome {
  const outcome: CheckOutcome = { findings: [], judged: [], notJudged: [], doubts: [] };
  const found: Finding[] = [];
  const traced = run.armRounds.some(({ events }) => events.some(isTraced));
  const runs = byTtl(run);
  for (const { name, check, needsTrace, doubts } of checks) {
    if (needsTrace && !traced) continue;
    try {
      found.push(...runs.flatMap(check));
      outcome.doubts.push(...runs.flatMap((each) => doubts?.(each) ?? []));
      outcome.judged.push(name);
    } catch (error) {
      outcome.notJudged.push({
        check: name,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      });
    }
  }
  return { ...outcome, findings: gravestFirst(found, checks).map((finding) => withSenders(run, finding)) };
}

/** Splits the run by the TTL of its locks. Most locks use the TTL of the plan, and some choose their own. */
function byTtl({ plan, armRounds }: CheckedRun): CheckedRun[] {
  const chosen = new Map(plan.arms.map(({ name, ttlMs = 0 }) => [name, ttlMs]));
  for (const round of armRounds) {
    const ttlMs = chosenTtlMs(indexRound(round)) ?? 0;
    chosen.set(round.arm, Math.max(ttlMs, chosen.get(round.arm) ?? 0));
  }
  const groups = groupBy(armRounds, ({ arm }) => String(chosen.get(arm) || plan.ttlMs));
  return [...groups].map(([ttlMs, own]) => ({
    plan: { ...plan, ttlMs: Number(ttlMs) },
    askedTtlMs: plan.ttlMs,
    armRounds: own,
  }));
}

/** Findings in the order in which they are shown; those that are equally grave stay in their order. */
export function gravestFirst(findings: readonly Finding[], checks: readonly Check[] = checkRegistry): Finding[] {
  const rank = ({ check, class: kind }: Finding) => {
    const { gravest = [], lesser = [] } = checks.find(({ name }) => name === check) ?? {};
    return gravest.includes(kind) ? 0 : lesser.includes(kind) ? 2 : 1;
  };
  return [...findings].sort((a, b) => rank(a) - rank(b));
}
