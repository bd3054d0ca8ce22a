// Finds the single events that violate a property, such as a crash. Real and virtual runs share these rules.

import type { Evidence } from "../../contracts/check.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import type { AppPlan } from "../../service/plan.ts";
import {
  type AppEvent,
  isLockEvent,
  isWork,
  listAnswers,
  listMarks,
  listWorkerEvents,
  sentNs,
} from "../../service/record/events.ts";
import type { PropertyEvidence } from "../../verdict/evidence.ts";
import { adviseOnDeletion } from "../findings.ts";
import type { Guess } from "../infer/guess.ts";
import type { LockHold } from "../infer/locks.ts";
import { blameCrashOnCpuLoad, blameDelayOnCpuLoad, createStallDelayEstimator } from "../infer/stalls.ts";
import type { AppRecord, ViolationEvent } from "../judge/record.ts";
import { readExpiredLeases } from "./ended-leases.ts";
import { describeExit, findLastCommand, listLockEvents } from "./evidence.ts";
import type { ObservedRound } from "./read-round.ts";

/** An event that violates a property, with the description and evidence that the report shows. */
export interface ViolationReport extends ViolationEvent {
  check: string;
  class: string;
  /** A clause that describes the violation in the report, such as "worker 1 deleted the lock of worker 2". */
  text: string;
  evidence: readonly Evidence[];
  lines: readonly string[];
  fix?: string | undefined;
}

type FoundViolation = Pick<ViolationReport, "text" | "isUnavoidable" | "fix"> &
  Partial<Pick<ViolationReport, "evidence" | "lines" | "class">> & { event: AppEvent };

interface PropertyCheck {
  name: string;
  check: string;
  class: string;
  found: FoundViolation[];
  /**
   * The proof that this check was exercised, without which it cannot pass. By default, any work by the program is
   * enough.
   */
  support?: PropertyEvidence;
  inconclusiveReason?: string | undefined;
  guesses?: Guess[];
}

type Rounds = readonly ObservedRound[];

export function findViolations(
  plan: AppPlan,
  rounds: Rounds,
  trialAt: (event: AppEvent) => number,
): Pick<AppRecord<ViolationReport>, "incidentProperties" | "incidents"> & { guesses: Guess[] } {
  const checks = [
    checkHashSlots(rounds),
    checkUserCommand(plan, rounds),
    checkForbiddenLines(plan, rounds),
    checkResponseTimes(plan, rounds),
    checkLockOwnership(plan, rounds),
    checkCrashes(plan, rounds),
  ].filter((incidentCheck) => incidentCheck !== undefined);
  const incidents = checks.flatMap((incidentCheck) =>
    incidentCheck.found.map(({ event, evidence = [event], lines = [], ...found }) => ({
      ...found,
      property: incidentCheck.name,
      check: incidentCheck.check,
      class: found.class ?? incidentCheck.class,
      trial: trialAt(event),
      atNs: event.atNs,
      evidence,
      lines,
    })),
  );
  const anyWork: PropertyEvidence = {
    claim: "app: no incident",
    evidence: { "signs of work": rounds.some(didAnyWork) },
  };
  return {
    incidentProperties: checks.map(({ name, support: { claim, evidence } = anyWork, inconclusiveReason }) => ({
      name,
      claim,
      tested: evidence,
      inconclusiveReason,
    })),
    incidents,
    guesses: checks.flatMap(({ guesses }) => guesses ?? []),
  };
}

/**
 * Whether the program did any work in a test. If neither side effects nor responses are observed, it is enough that new
 * jobs left their queue.
 */
const didAnyWork = ({ events }: ObservedRound): boolean =>
  events.some((event) => isWork(event) || isLockEvent(event)) ||
  listMarks(events, "attempt").some(
    ({ detail }) => detail.probe?.resumedNs !== undefined && detail.waiting.length === 0,
  );

/**
 * Checks for Redis Cluster's CROSSSLOT errors. Returns undefined if there were none, so that reports for other
 * topologies do not list this check.
 */
function checkHashSlots(rounds: Rounds): PropertyCheck | undefined {
  const found = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "cross-slot").map((event) => {
      const { command, text } = event.detail;
      return { event, text: `Redis Cluster refused ${command} of ${nameWorker(event.worker)}: ${text}` };
    }),
  );
  return found.length === 0 ? undefined : { name: "same slot", check: "cluster", class: "cross slot", found };
}

function checkUserCommand({ check }: AppPlan, rounds: Rounds): PropertyCheck | undefined {
  if (check === undefined) return undefined;
  const checks = rounds.flatMap(({ events }) => listMarks(events, "check"));
  const found = checks.flatMap((event) => {
    const { failure, wasEnded, lines } = event.detail;
    return failure === undefined || wasEnded
      ? []
      : { event, text: `the command ${check} ${failure}`, evidence: [], lines };
  });
  const inconclusiveReason = checks.some(({ detail }) => detail.wasEnded) ? `${check} did not end.` : undefined;
  const support: PropertyEvidence = { claim: "app: check", evidence: { checks: checks.length } };
  return { name: "check", check: "check", class: "check failed", found, support, inconclusiveReason };
}

function checkForbiddenLines({ never = [] }: AppPlan, rounds: Rounds): PropertyCheck | undefined {
  if (never.length === 0) return undefined;
  const found = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "never").map((event) => {
      const { text, pattern } = event.detail;
      return { event, text: `${nameWorker(event.worker)} printed "${text}", which matches ${pattern}` };
    }),
  );
  return { name: "never", check: "never", class: "forbidden line", found };
}

function checkResponseTimes({ answerWithinMs, assume }: AppPlan, rounds: Rounds): PropertyCheck | undefined {
  if (answerWithinMs === undefined) return undefined;
  const requests = rounds.flatMap(({ events }) => listAnswers(events)).length;
  const late = rounds.flatMap(({ events, wasInterrupted }) => {
    const measureDelayMs = createStallDelayEstimator(events, assume);
    return listAnswers(events)
      .filter(({ detail }) => detail.tookMs > answerWithinMs)
      .map((event) => {
        const { request, status, tookMs } = event.detail;
        const text = `${request} ${status === 0 ? "had no answer" : "was answered"} after ${formatMilliseconds(tookMs)}`;
        const isUnavoidable = wasInterrupted(event.worker, sentNs(event), event.atNs);
        const delayMs = measureDelayMs(event);
        const isInconclusive = !isUnavoidable && tookMs - delayMs <= answerWithinMs;
        return { found: { event, text, isUnavoidable }, delayMs, isInconclusive };
      });
  });
  const incidentCheck: PropertyCheck = {
    name: `answer within ${formatMilliseconds(answerWithinMs)}`,
    check: "answers",
    class: "late answer",
    found: late.filter(({ isInconclusive }) => !isInconclusive).map(({ found }) => found),
    support: { claim: "app: answers", evidence: { requests } },
  };
  const inconclusive = late.find(({ isInconclusive }) => isInconclusive);
  if (!inconclusive) return incidentCheck;
  const inconclusiveReason = `${inconclusive.found.text}, while this machine was overloaded. Rerun the test on a less busy machine.`;
  return { ...incidentCheck, inconclusiveReason, guesses: [blameDelayOnCpuLoad(inconclusive.delayMs)] };
}

function checkLockOwnership({ assume }: AppPlan, rounds: Rounds): PropertyCheck | undefined {
  const ended = rounds
    .flatMap((round) => readExpiredLeases(round, assume))
    .filter(({ cause }) => cause === "program" || cause === "machine");
  const locks = rounds.flatMap(({ holds }) => holds).length || ended.length;
  if (locks === 0) return undefined;
  const stolen = rounds.flatMap(({ holds, nameWorker }) =>
    holds.flatMap((hold) => {
      const { isStolen, release: event, key, worker } = hold;
      if (!isStolen || !event) return [];
      const token = event.detail.checked ? ". Both workers had used the same token" : "";
      const text = `${nameWorker(event.worker)} deleted ${nameWorker(worker)}'s lock ${key}${token}`;
      return { event, text, evidence: listLockEvents(hold), fix: adviseOnDeletion(hold) };
    }),
  );
  const tooShort = ended
    .filter(({ cause }) => cause === "program")
    .map(({ event, text, evidence, fix }) => ({ event, text, evidence, fix, class: "lock too short" }));
  const inconclusive = ended.find(({ cause }) => cause === "machine");
  const contested = rounds.flatMap(({ holds }) => holds).filter(hasContestedRelease).length;
  // Without a contested release, ownership cannot pass. The result then names it as not tested.
  if (contested + stolen.length + ended.length === 0) return undefined;
  return {
    name: "ownership",
    check: "locks",
    class: "lock deleted",
    found: [...tooShort, ...stolen],
    inconclusiveReason:
      inconclusive &&
      `${capitalizeFirstWord(inconclusive.text)}. Load on this machine may have delayed the lock holder. Rerun the test on a less busy machine.`,
    guesses: ended.map(({ guess }) => guess),
    support: { claim: "app: ownership", evidence: { locks, "contested releases": contested } },
  };
}

/** Whether a holder began to release its expired lock while a later holder had the key. */
function hasContestedRelease({ lateRead, lateRelease, next }: LockHold): boolean {
  const attempt = lateRelease ?? lateRead;
  for (let rival = next; attempt && rival && rival.grant.atNs < attempt.atNs; rival = rival.next)
    if (attempt.atNs < (rival.release?.atNs ?? rival.leaseEndNs)) return true;
  return false;
}

function checkCrashes({ assume }: AppPlan, rounds: Rounds): PropertyCheck {
  const crashes = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "crashed")
      // Exit code 0 is not a crash: a worker may exit on purpose, for example after a number of jobs.
      .filter(({ detail }) => detail.code !== 0)
      .map((event) => {
        const command = findLastCommand(events, event);
        const after = command === undefined ? "" : ` after ${command}`;
        const { lastError, lastLines: lines = [] } = event.detail;
        const text = `${describeExit(event, nameWorker(event.worker))}${after}${lastError ? `: "${lastError}"` : ""}`;
        return { found: { event, lines, text }, stall: blameCrashOnCpuLoad(events, event, assume) };
      }),
  );
  const found = crashes.filter(({ stall }) => !stall).map((crash) => crash.found);
  const incidentCheck: PropertyCheck = { name: "no crash", check: "crashes", class: "worker crashed", found };
  const inconclusive = crashes.find(({ stall }) => stall);
  if (!inconclusive?.stall) return incidentCheck;
  const inconclusiveReason = `While this machine was overloaded, ${inconclusive.found.text}. Rerun the test on a less busy machine.`;
  return { ...incidentCheck, inconclusiveReason, guesses: [inconclusive.stall] };
}
