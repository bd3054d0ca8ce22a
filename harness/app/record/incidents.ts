// Finds the single events that violate a property, such as a crash. Real and virtual runs share these rules.
import type { Evidence } from "../../contracts/check.ts";
import { duration } from "../../core/words.ts";
import type { AppPlan } from "../../program/plan.ts";
import {
  type AppEvent,
  isLockEvent,
  isWork,
  listAnswers,
  listMarks,
  listWorkerEvents,
  sentNs,
} from "../../program/record/events.ts";
import { capital } from "../../results/causes.ts";
import type { Support } from "../../verdict/evidence.ts";
import type { Guess } from "../infer/guess.ts";
import { describeDelayGuess, guessStarvedCrash, measureDelayByStalls } from "../infer/stalls.ts";
import type { AppRecord, Incident } from "../judge/record.ts";
import { readEndedLeases } from "./ended-leases.ts";
import { eventsOfHold, findLastCommand, howEnded } from "./evidence.ts";
import type { WatchedRound } from "./read-round.ts";

/** An incident with its words and events, which the judge does not read. */
export interface SeenIncident extends Incident {
  check: string;
  class: string;
  /** What happened, as a part of a sentence. */
  text: string;
  evidence: readonly Evidence[];
  /** The output of the command that failed. */
  lines: readonly string[];
}

type Found = Pick<SeenIncident, "text" | "isUnavoidable"> &
  Partial<Pick<SeenIncident, "evidence" | "lines" | "class">> & { event: AppEvent };

interface Watch {
  /** The name of the property. */
  name: string;
  check: string;
  class: string;
  found: Found[];
  /** Absent: it needs only that the program did some work. */
  support?: Support;
  doubt?: string | undefined;
  guesses?: Guess[];
}

type Rounds = readonly WatchedRound[];

export function readIncidents(
  plan: AppPlan,
  rounds: Rounds,
  trialAt: (event: AppEvent) => number,
): Pick<AppRecord<SeenIncident>, "watched" | "incidents"> & { guesses: Guess[] } {
  const watches = [
    watchSlots(rounds),
    watchCheck(plan, rounds),
    watchLines(plan, rounds),
    watchAnswers(plan, rounds),
    watchOwnership(plan, rounds),
    watchCrashes(plan, rounds),
  ].filter((watch) => watch !== undefined);
  const incidents = watches.flatMap((watch) =>
    watch.found.map(({ event, evidence = [event], lines = [], ...found }) => ({
      ...found,
      property: watch.name,
      check: watch.check,
      class: found.class ?? watch.class,
      trial: trialAt(event),
      atNs: event.atNs,
      evidence,
      lines,
    })),
  );
  const anyWork: Support = { claim: "app: no incident", evidence: { "signs of work": rounds.some(showsWork) } };
  return {
    watched: watches.map(({ name, support: { claim, evidence } = anyWork, doubt }) => ({
      name,
      claim,
      tested: evidence,
      doubt,
    })),
    incidents,
    guesses: watches.flatMap(({ guesses }) => guesses ?? []),
  };
}

/** A run that sees neither effects nor answers may still see that the jobs of a probe have left their queue. */
const showsWork = ({ events }: WatchedRound): boolean =>
  events.some((event) => isWork(event) || isLockEvent(event)) ||
  listMarks(events, "attempt").some(
    ({ detail }) => detail.probe?.resumedNs !== undefined && detail.waiting.length === 0,
  );

/** Only a cluster refuses such commands, so the property is listed only if one did. */
function watchSlots(rounds: Rounds): Watch | undefined {
  const found = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "cross-slot").map((event) => {
      const { command, text } = event.detail;
      return { event, text: `Redis Cluster refused ${command} of ${nameWorker(event.worker)}: ${text}` };
    }),
  );
  return found.length === 0 ? undefined : { name: "same slot", check: "cluster", class: "cross slot", found };
}

function watchCheck({ check }: AppPlan, rounds: Rounds): Watch | undefined {
  if (check === undefined) return undefined;
  const checks = rounds.flatMap(({ events }) => listMarks(events, "check"));
  const found = checks.flatMap((event) => {
    const { failure, wasEnded, lines } = event.detail;
    return failure === undefined || wasEnded
      ? []
      : { event, text: `the command ${check} ${failure}`, evidence: [], lines };
  });
  const doubt = checks.some(({ detail }) => detail.wasEnded) ? `${check} did not end.` : undefined;
  const support: Support = { claim: "app: check", evidence: { checks: checks.length } };
  return { name: "check", check: "check", class: "check failed", found, support, doubt };
}

function watchLines({ never = [] }: AppPlan, rounds: Rounds): Watch | undefined {
  if (never.length === 0) return undefined;
  const found = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "never").map((event) => {
      const { text, pattern } = event.detail;
      return { event, text: `${nameWorker(event.worker)} printed "${text}", which matches ${pattern}` };
    }),
  );
  return { name: "never", check: "never", class: "forbidden line", found };
}

function watchAnswers({ answerWithinMs, assume }: AppPlan, rounds: Rounds): Watch | undefined {
  if (answerWithinMs === undefined) return undefined;
  const requests = rounds.flatMap(({ events }) => listAnswers(events)).length;
  const late = rounds.flatMap(({ events, wasInterrupted }) => {
    const measureDelayMs = measureDelayByStalls(events, assume);
    return listAnswers(events)
      .filter(({ detail }) => detail.tookMs > answerWithinMs)
      .map((event) => {
        const { request, status, tookMs } = event.detail;
        const text = `${request} ${status === 0 ? "had no answer" : "was answered"} after ${duration(tookMs * 1e6)}`;
        const isUnavoidable = wasInterrupted(event.worker, sentNs(event), event.atNs);
        const delayMs = measureDelayMs(event);
        const isDoubtful = !isUnavoidable && tookMs - delayMs <= answerWithinMs;
        return { found: { event, text, isUnavoidable }, delayMs, isDoubtful };
      });
  });
  const watch: Watch = {
    name: `answer within ${duration(answerWithinMs * 1e6)}`,
    check: "answers",
    class: "late answer",
    found: late.filter(({ isDoubtful }) => !isDoubtful).map(({ found }) => found),
    support: { claim: "app: answers", evidence: { requests } },
  };
  const doubtful = late.find(({ isDoubtful }) => isDoubtful);
  if (!doubtful) return watch;
  const doubt = `${doubtful.found.text}, while this machine was overloaded. Run it on a quieter machine.`;
  return { ...watch, doubt, guesses: [describeDelayGuess(doubtful.delayMs)] };
}

function watchOwnership({ assume }: AppPlan, rounds: Rounds): Watch | undefined {
  const ended = rounds
    .flatMap((round) => readEndedLeases(round, assume))
    .filter(({ cause }) => cause === "program" || cause === "machine");
  const locks = rounds.flatMap(({ holds }) => holds).length || ended.length;
  if (locks === 0) return undefined;
  const stolen = rounds.flatMap(({ holds, nameWorker }) =>
    holds.flatMap((hold) => {
      const { isStolen, release: event, key, worker } = hold;
      if (!isStolen || !event) return [];
      const text = `${nameWorker(event.worker)} deleted the lock ${key} of ${nameWorker(worker)}`;
      return { event, text, evidence: eventsOfHold(hold) };
    }),
  );
  const tooShort = ended
    .filter(({ cause }) => cause === "program")
    .map(({ event, text, evidence }) => ({ event, text, evidence, class: "lock too short" }));
  const doubtful = ended.find(({ cause }) => cause === "machine");
  return {
    name: "ownership",
    check: "locks",
    class: "lock deleted",
    found: [...tooShort, ...stolen],
    doubt:
      doubtful && `${capital(doubtful.text)}. This machine may have delayed the holder. Run it on a quieter machine.`,
    guesses: ended.map(({ guess }) => guess),
    support: { claim: "app: ownership", evidence: { locks } },
  };
}

function watchCrashes({ assume }: AppPlan, rounds: Rounds): Watch {
  const crashes = rounds.flatMap(({ events, nameWorker }) =>
    listWorkerEvents(events, "crashed")
      // A worker may end with code 0, for example after a number of jobs.
      .filter(({ detail }) => detail.code !== 0)
      .map((event) => {
        const command = findLastCommand(events, event);
        const after = command === undefined ? "" : ` after ${command}`;
        const { lastError, lastLines: lines = [] } = event.detail;
        const text = `${howEnded(event, nameWorker(event.worker))}${after}${lastError ? `: "${lastError}"` : ""}`;
        return { found: { event, lines, text }, stall: guessStarvedCrash(events, event, assume) };
      }),
  );
  const found = crashes.filter(({ stall }) => !stall).map((crash) => crash.found);
  const watch: Watch = { name: "no crash", check: "crashes", class: "worker crashed", found };
  const doubtful = crashes.find(({ stall }) => stall);
  if (!doubtful?.stall) return watch;
  const doubt = `While this machine was overloaded, ${doubtful.found.text}. Run it on a quieter machine.`;
  return { ...watch, doubt, guesses: [doubtful.stall] };
}
