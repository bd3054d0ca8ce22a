import type { ArmRound, Finding } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { count, duration } from "../core/words.ts";
import { intersects, isInterruption, reachesWorker } from "../history/fault-windows.ts";
import type { AppResult, FaultOutcome } from "../results/app-schema.ts";
import { capital } from "../results/causes.ts";
import type { Limit, Property } from "../verdict/property.ts";
import {
  type AppFault,
  eventsOfFault,
  eventsOfHold,
  hasLostWrites,
  howEnded,
  type JudgedRound,
  judgedRound,
  whatHappenedIn,
  who,
} from "./evidence.ts";
import { judgeGuarantee } from "./judge-guarantee.ts";
import { judgeRecovery } from "./judge-recovery.ts";
import { type JudgedProperty, judged, listOf } from "./judged.ts";
import { type SeenLock, seenLocks } from "./locks.ts";
import type { AppPlan } from "./plan.ts";

export interface AppJudgement {
  properties: Property[];
  findings: Finding[];
  limits: Limit[];
  /** The jobs of the rounds with faults, or of the calm round if there is no other. */
  jobs: AppResult["jobs"];
  locks: readonly SeenLock[];
  /** How many locks of jobs came to another worker before their holder had released them. */
  takeOvers: number;
  outcomes: FaultOutcome[];
}

/**
 * Says for each property whether it held. A pure function of the plan and the history.
 * @param missed how many of the user's faults did not happen
 */
export function judgeApp(plan: AppPlan, armRounds: readonly ArmRound[], missed = 0): AppJudgement {
  const calmLocks = seenLocks(armRounds[0]?.events ?? []);
  const isOfJobs = (name: string) => calmLocks.find((lock) => lock.name === name)?.ofJobs;
  const counting = armRounds.length > 1 ? armRounds.slice(1) : armRounds;
  const locks = seenLocks(counting.flatMap(({ events }) => events)).map((lock) => ({
    ...lock,
    ofJobs: isOfJobs(lock.name) ?? lock.ofJobs,
  }));
  const jobLocks = new Set([...calmLocks, ...locks].filter(({ ofJobs }) => ofJobs).map(({ name }) => name));
  const rounds = armRounds.map((armRound) => judgedRound(armRound, jobLocks));
  const guarantee = judgeGuarantee(plan, rounds);
  const recovery = judgeRecovery(plan, rounds, { missed, unfinished: guarantee.jobs.unfinished });
  const all = [
    sameSlot(rounds),
    plan.effects && guarantee,
    rounds.length > 1 && recovery,
    plan.check !== undefined && check(plan.check, rounds),
    plan.never?.length && never(rounds),
    plan.answerWithinMs !== undefined && answerWithin(plan.answerWithinMs, rounds),
    jobLocks.size > 0 && ownership(rounds),
    noCrash(rounds),
    "command" in plan.work && producer(rounds),
  ].filter((one) => typeof one === "object");
  return {
    properties: rounds.length === 0 ? [] : all.map(({ property }) => property),
    // What broke first leads the report.
    findings: all
      .flatMap(({ findings }) => findings)
      .sort((a, b) => (a.evidence[0]?.round ?? 1) - (b.evidence[0]?.round ?? 1)),
    limits: all.flatMap(({ limits }) => limits),
    jobs: guarantee.jobs,
    locks,
    takeOvers: rounds.flatMap(({ holds }) => holds).filter(({ next, release }) => next && !release).length,
    outcomes: recovery.outcomes,
  };
}

interface Case {
  round: JudgedRound;
  event: HistoryEvent;
}

const casesOf = (rounds: readonly JudgedRound[], eventsOf: (round: JudgedRound) => HistoryEvent[]): Case[] =>
  rounds.flatMap((round) => eventsOf(round).map((event) => ({ round, event })));

/** The faults of an event's step that began before it, and could reach its worker. */
function faultsBefore({ round, event }: Case): AppFault[] {
  const stepNs = round.marks("step").findLast(({ atNs }) => atNs <= event.atNs)?.atNs ?? 0;
  const faults = round.faults.filter((fault) => fault.startNs >= stepNs && fault.startNs <= event.atNs);
  const reaching = faults.filter((fault) => event.worker === 0 || reachesWorker(fault, event.worker));
  return (reaching.length > 0 ? reaching : faults).slice(-MAX_FAULTS);
}

const MAX_FAULTS = 6;

/** One finding for these events, with the first few and the faults before them as its evidence. */
function findingOf(
  check: string,
  name: string,
  cases: readonly Case[],
  say: (first: HistoryEvent) => string,
): Omit<Finding, "arm">[] {
  const [first] = cases;
  if (!first) return [];
  const faults = faultsBefore(first);
  const shown = cases.filter(({ round }) => round === first.round).slice(0, 4);
  const evidence = [...faults.flatMap(eventsOfFault), ...shown.map(({ event }) => event)].sort(
    (a, b) => a.atNs - b.atNs,
  );
  const when = faults.length === 0 ? "There was no fault." : `Before that, ${whatHappenedIn(faults)}.`;
  return [{ check, class: name, count: cases.length, message: `${capital(say(first.event))}. ${when}`, evidence }];
}

function check(command: string, rounds: readonly JudgedRound[]): JudgedProperty {
  const runs = casesOf(rounds, (round) => round.marks("check"));
  const failed = runs.filter(({ event: { detail } }) => detail?.failure !== undefined && !detail.wasEnded);
  const counted = failed.filter(({ round }) => !hasLostWrites(round));
  const [first] = counted;
  const faults = first?.round.faults ?? [];
  const when =
    faults.length === 0 ? "without any fault" : `after ${[...new Set(faults.map(({ name }) => name))].join(", ")}`;
  const message = `The command ${command} ${first?.event.detail?.failure} ${when}.`;
  return judged("check", {
    findings: first
      ? [
          {
            check: "check",
            class: "check failed",
            count: counted.length,
            message,
            evidence: faults.flatMap(eventsOfFault),
          },
        ]
      : [],
    lines: listOf(first?.event.detail?.lines),
    doubts: runs.length === 0 || runs.some(({ event }) => event.detail?.wasEnded) ? [`${command} did not end.`] : [],
    limits: failed.length > counted.length ? ["The check failed after Redis had lost writes in a failover."] : [],
    tested: { checks: runs.length },
  });
}

function never(rounds: readonly JudgedRound[]): JudgedProperty {
  const lines = casesOf(rounds, (round) => round.ofWorkers("never"));
  const say = (event: HistoryEvent) =>
    `${who(event)} printed "${event.detail?.text}", which matches ${event.detail?.pattern}`;
  return judged("never", { findings: findingOf("never", "forbidden line", lines, say), tested: {} });
}

/** A worker that the test has paused or killed cannot answer. */
function answerWithin(limitMs: number, rounds: readonly JudgedRound[]): JudgedProperty {
  const answers = casesOf(rounds, ({ events }) => events.filter(({ op }) => op === "deliver"));
  const sentNs = ({ atNs, detail }: HistoryEvent) => atNs - Number(detail?.tookMs) * 1e6;
  const late = answers.filter(
    ({ round, event }) => event.atNs - sentNs(event) - round.stalledNs(sentNs(event), event.atNs) > limitMs * 1e6,
  );
  const counted = late.filter(
    ({ round, event }) =>
      !round.faults.some(
        (fault) =>
          fault.process !== undefined &&
          isInterruption(fault) &&
          fault.effects.worker !== "told to end" &&
          reachesWorker(fault, event.worker) &&
          intersects(fault, sentNs(event), event.atNs + 1e9),
      ),
  );
  const say = ({ detail = {} }: HistoryEvent) =>
    `${count(counted.length, "request")} waited for longer than ${duration(limitMs * 1e6)}. ${detail.request} ${detail.status === 0 ? "had no answer" : "was answered"} after ${duration(Number(detail.tookMs) * 1e6)}`;
  return judged(`answer within ${duration(limitMs * 1e6)}`, {
    findings: findingOf("answers", "late answer", counted, say),
    doubts: answers.length === 0 ? ["No request came to APP_URL."] : [],
    limits:
      late.length > counted.length
        ? [`${count(late.length - counted.length, "request")} waited for a worker that the test had paused or killed.`]
        : [],
    tested: { requests: answers.length },
  });
}

function ownership(rounds: readonly JudgedRound[]): JudgedProperty {
  const holds = rounds.flatMap((round) => round.holds);
  const stolen = holds.filter(({ isStolen }) => isStolen);
  const findings = stolen.slice(0, 1).map((hold) => ({
    check: "locks",
    class: "lock deleted",
    count: stolen.length,
    message: `${capital(who(hold.release ?? hold))} deleted the lock ${hold.key} of ${who(hold)}.`,
    evidence: eventsOfHold(hold),
  }));
  return judged("ownership", { findings, tested: { locks: holds.length } });
}

/** A worker may end with code 0, for example after a number of jobs. */
function noCrash(rounds: readonly JudgedRound[]): JudgedProperty {
  const crashes = casesOf(rounds, (round) => round.ofWorkers("crashed").filter(({ detail }) => detail?.code !== 0));
  const say = (event: HistoryEvent) =>
    `${howEnded(event)}${event.detail?.lastError ? `: "${event.detail.lastError}"` : ""}`;
  return judged("no crash", { findings: findingOf("crashes", "worker crashed", crashes, say), tested: {} });
}

function producer(rounds: readonly JudgedRound[]): JudgedProperty {
  const failures = casesOf(rounds, (round) => round.marks("producer"));
  const findings = findingOf(
    "producer",
    "producer failed",
    failures,
    ({ detail }) => `the command ${detail?.command} ${detail?.failure}`,
  );
  return judged("producer", { findings, lines: listOf(failures[0]?.event.detail?.lines), tested: {} });
}

/** Only a cluster refuses such commands, so the property is listed only if one did. */
function sameSlot(rounds: readonly JudgedRound[]): JudgedProperty | undefined {
  const refusals = casesOf(rounds, (round) => round.ofWorkers("cross-slot"));
  const say = (event: HistoryEvent) =>
    `Redis Cluster refused ${event.detail?.command} of ${who(event)}: ${event.detail?.text}`;
  return refusals.length === 0
    ? undefined
    : judged("same slot", { findings: findingOf("cluster", "cross slot", refusals, say), tested: {} });
}
