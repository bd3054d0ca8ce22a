import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { faultWindows, isInterruption, machineDelayMs } from "../../history/fault-windows.ts";
import { capabilitiesOf, indexRound, type RoundIndex } from "../../history/round-index.ts";
import { capital, groupByCause, HARM, tagOf } from "../../results/causes.ts";
import type { CellFault } from "../../results/matrix-schema.ts";
import { renewalOf } from "../checks/hold-commands.ts";
import { certainFindings, checkRegistry, classOf, runChecks } from "../checks/registry.ts";
import { traceLateness } from "../checks/trace-times.ts";
import type { CellOutcome } from "./cells.ts";

interface CellRecord {
  plan: LockPlan;
  scenario: Scenario;
  armRounds: readonly ArmRound[];
  /** The job's writes carry a fencing token, and the witness refuses old ones. */
  fenced: boolean;
  durationMs: number;
}

/**
 * Judges a lock by the history of one cell. A finding counts in any case. Without a finding, the lock held only if
 * everything that the scenario needs has happened; otherwise the verdict is unknown.
 */
export function judgeCell({ plan, scenario, armRounds, fenced, durationMs }: CellRecord): CellOutcome {
  const { findings, notJudged, doubts } = runChecks({ plan, armRounds });
  const against = findings.filter((finding) => !finding.inherent && !excused(finding, scenario, fenced));
  const hung = onlyHung(against);
  const counted = hung ? [...against].sort((a, b) => Number(isHang(b)) - Number(isHang(a))) : against;
  const checks = [...new Set(counted.map(({ check }) => check))];
  const outcome = (verdict: CellOutcome["verdict"], reason: string): CellOutcome => ({
    verdict,
    reason,
    checks,
    durationMs,
    findings: counted,
    ...(counted.length === 0 ? {} : { faults: faultsToShow(armRounds, plan.roundMs) }),
  });
  if (counted.length > 0) return outcome(hung ? "hung" : "broke", describeFindings(counted));
  if (notJudged[0])
    return outcome("unknown", `The check ${notJudged[0].check} failed itself: ${firstLine(notJudged[0].error)}.`);
  const doubt = whyNotAsPlanned(armRounds, plan) ?? unreached(scenario, armRounds, plan) ?? doubts[0];
  if (doubt !== undefined) return outcome("unknown", doubt);
  return outcome("held", "The scenario came about, and no check found anything.");
}

/** A finding does not count if the scenario causes it on purpose, or if fencing makes it harmless. */
export function excused(finding: Finding, { premises = [] }: Pick<Scenario, "premises">, fenced: boolean): boolean {
  if (fenced && classOf(finding)?.harmlessWhenFenced) return true;
  return premises.some((premise) => tagOf(premise) === tagOf(finding));
}

/** True if no lock could avoid the finding under the faults of this round. `all` has the findings that may be its cause. */
export function isLimit(finding: Finding, all: readonly Finding[], index: RoundIndex): boolean {
  if (renewalOf(index) === "auto" && !faultWindows(index).some(isInterruption)) return false;
  const isOutlived = (one: Finding) => classOf(one)?.outlivedLease === true && !followsFromLateGrant(one, all);
  if (isOutlived(finding)) return true;
  return HARM.includes(tagOf(finding)) && !all.some((one) => one.check === "exclusion" && !isOutlived(one));
}

/**
 * Whether the finding follows from a grant whose lease had already ended. A lock can notice that, and refuse. False if
 * the lock reported it by a `validUntil` in the past.
 */
function followsFromLateGrant({ evidence }: Finding, all: readonly Finding[]): boolean {
  const late = all.find((finding) => tagOf(finding) === "validity: dead grant")?.evidence.at(-1);
  if (late === undefined || (late.validUntilMs ?? Number.POSITIVE_INFINITY) <= (late.wallMs ?? 0)) return false;
  return evidence.some(({ atNs, worker }) => atNs === late.atNs && worker === late.worker);
}

/**
 * True if a wrapper such as `withLock` does not renew, and a job was planned to outlast the lease. Only a run shows
 * that a wrapper does not renew. The results of such a job do not count against the lock.
 */
export const nobodyRenews = ({ rounds, ttlMs }: LockPlan, index: RoundIndex): boolean =>
  !capabilitiesOf(index).tellsLoss &&
  renewalOf(index) === "none" &&
  rounds.some(({ arrivals }) => arrivals.some(({ durationUs }) => durationUs > ttlMs * 1_000));

const isHang = (finding: Finding): boolean => classOf(finding)?.hang === true;

function onlyHung(findings: readonly Finding[]): boolean {
  const following = checkRegistry.filter(({ followsFromHang }) => followsFromHang).map(({ name }) => name);
  return findings.some(isHang) && findings.every((finding) => isHang(finding) || following.includes(finding.check));
}

/** The worst thing that happened, and the titles of the others. */
function describeFindings(findings: readonly Finding[]): string {
  const [worst, ...others] = groupByCause(findings, classOf);
  if (worst === undefined) return "";
  const also = others.length > 0 ? ` Also: ${others.map(({ title }) => title).join("; ")}.` : "";
  return `${worst.title}. ${capital(worst.findings[0].message)}${also}`;
}

/** How many faults a report shows beside a finding. */
const MAX_FAULTS = 40;
/** A fault that lasts for a larger part of the round than this explains no single moment, and is not shown. */
const NEARLY_ALL = 0.8;

/** The faults that a report draws beside the events of a finding. */
export function faultsToShow(armRounds: readonly ArmRound[], roundMs: number): CellFault[] {
  return armRounds
    .flatMap((round) => faultWindows(indexRound(round)))
    .filter(({ startNs, endNs }) => endNs - startNs <= NEARLY_ALL * roundMs * 1e6)
    .slice(0, MAX_FAULTS)
    .map(({ name, target, startNs, endNs }) => ({ name, target, fromNs: startNs, toNs: endNs }));
}

/** What the scenario needs and did not get, and why. Undefined: everything happened. */
export function unreached(
  { reach }: Pick<Scenario, "reach">,
  armRounds: readonly ArmRound[],
  plan: LockPlan,
): string | undefined {
  const missed = reach.filter((condition) => !armRounds.some((round) => condition.reached(round, plan)));
  if (missed.length === 0) return undefined;
  const why = whyTooLate(armRounds, plan) ?? missed[0]!.usualReason;
  const needed = missed.map(({ name }) => name).join("; ");
  return `This had to happen, and did not: ${needed}.${why === undefined ? "" : ` ${why}`}`;
}

/** If a job or a fault comes later than this, ms, the cell is not the one that was planned. */
export const LATE_MS = 150;

/** Why the run was not the planned one: a fault failed, or the machine was too busy. Undefined: it ran as planned. */
function whyNotAsPlanned(armRounds: readonly ArmRound[], plan: LockPlan): string | undefined {
  const events = armRounds.flatMap((round) => round.events);
  const failed = events.find(({ op, error }) => op === "fault" && error !== undefined);
  if (failed) return `The fault ${String(failed.detail?.name)} could not be injected or healed: ${failed.error}.`;
  const silent = events.find(({ op, outcome }) => op === "round" && outcome === "no-answer");
  if (silent) return `After everything was healed, ${String(silent.detail?.error)}.`;
  if (!events.some(({ op, outcome }) => op === "round" && outcome === "healed")) return "It was cut short.";
  return lateStart(armRounds, plan) ?? lateTrace(armRounds);
}

/** Why findings that depend on times do not count: the machine was too busy. Undefined: it was not. */
export function whyTooLate(armRounds: readonly ArmRound[], plan: LockPlan): string | undefined {
  return lateStart(armRounds, plan) ?? lateTrace(armRounds) ?? starvedWorker(armRounds, plan);
}

/** Shorter delays also happen on a quiet machine, ms. */
const USUAL_DELAY_MS = 50;

/**
 * Finds a worker whose wait for a processor used up much of a lease or of a command's time limit. Waits that a fault
 * caused do not count.
 */
function starvedWorker(armRounds: readonly ArmRound[], { ttlMs, commandTimeoutMs }: LockPlan): string | undefined {
  const limitMs = Math.max(USUAL_DELAY_MS, Math.min(ttlMs / 5, (commandTimeoutMs ?? Number.POSITIVE_INFINITY) / 2));
  for (const index of armRounds.map(indexRound)) {
    for (const sample of index.samples) {
      const delayMs = machineDelayMs(index, sample);
      if (delayMs <= limitMs) continue;
      return `The machine was too busy: worker ${sample.worker} had to wait ${Math.round(delayMs)} ms for a processor.`;
    }
  }
  return undefined;
}

/** If the trace was read later than this, ms, the times in it are in doubt. */
const LATE_TRACE_MS = 250;

function lateTrace(armRounds: readonly ArmRound[]): string | undefined {
  let worstNs = 0;
  for (const round of armRounds) {
    for (const lateNs of traceLateness(indexRound(round)).values()) worstNs = Math.max(worstNs, lateNs);
  }
  if (worstNs <= LATE_TRACE_MS * 1e6) return undefined;
  return `The machine was too busy: the trace of the servers was read up to ${Math.round(worstNs / 1e6)} ms late.`;
}

function lateStart(armRounds: readonly ArmRound[], { roundMs }: LockPlan): string | undefined {
  let worst: { what: string; byMs: number } | undefined;
  for (const { events } of armRounds) {
    const loadStartNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
    for (const { op, phase, job, atNs, detail } of events) {
      let plannedNs: number | undefined;
      if (op === "arrive" && phase === "invoke") plannedNs = Number(detail?.plannedAtNs);
      const at = detail?.plannedAtMs;
      const timed = op === "fault" && detail?.action === "inject" && typeof at === "number" && at > 0 && at < roundMs;
      if (timed) plannedNs = loadStartNs + Number(at) * 1e6;
      if (plannedNs === undefined) continue;
      const byMs = (atNs - plannedNs) / 1e6;
      const what = timed ? `the fault ${String(detail?.name)}` : `the job ${job}`;
      if (byMs > LATE_MS && byMs > (worst?.byMs ?? 0)) worst = { what, byMs };
    }
  }
  return worst && `The machine was too busy: ${worst.what} came ${Math.round(worst.byMs)} ms late.`;
}

/** The outcome without the findings that depend on times: the machine was too busy in each run of the cell. */
export function withoutTimed(outcome: CellOutcome, late: string): CellOutcome {
  if (outcome.verdict === "held") return outcome;
  const findings = certainFindings(outcome.findings);
  if (outcome.verdict === "broke" && findings.length > 0) {
    return {
      ...outcome,
      reason: describeFindings(findings),
      findings,
      checks: [...new Set(findings.map(({ check }) => check))],
    };
  }
  return {
    ...outcome,
    verdict: "unknown",
    reason: `${late} It was also too busy when this cell ran again, with fewer cells beside it.`,
    findings: [],
    checks: [],
  };
}

const firstLine = (text: string) => text.split("\n")[0] ?? "";
