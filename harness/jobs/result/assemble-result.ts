import type { ArmRound } from "../../contracts/check.ts";
import { shellQuote } from "../../core/config/option.ts";
import { formatCountWithNoun, formatNanoseconds } from "../../core/words.ts";
import type { AppResult, FaultTrialOutcome } from "../../results/app-schema.ts";
import { findingTag, toSentence } from "../../results/causes.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { describeAnswer } from "../../service/http.ts";
import { type AppPlan, GIVEN_STEP } from "../../service/plan.ts";
import { listAnswers, sentNs } from "../../service/record/events.ts";
import { MISSING_SITUATIONS } from "../../verdict/needs.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { warning } from "../../verdict/warnings.ts";
import { chooseJobFix } from "../findings.ts";
import { appliedEffects, interruptedNoJob, isMissing, isRepeated } from "../judge/guarantee.ts";
import { computeVerdict } from "../judge/judge.ts";
import type { Failure } from "../judge/record.ts";
import { type RecordedTrial, type RunRecord, readRecord } from "../record/read-record.ts";
import { type IndexedRound, parseRounds, readLocks } from "../record/read-round.ts";
import { findAssumptions } from "./assumptions.ts";
import { describeToleratedFailures, explainFailure, findSuggestedFix } from "./explain.ts";
import { findLibraryDefect } from "./library-defect.ts";
import { listOpenQuestions } from "./open-questions.ts";
import { locateEvidence } from "./source-lines.ts";
import { faultOutcomes, makeTrialRow } from "./trial-rows.ts";
import { findWarnings } from "./warnings.ts";

type RunMetaKey = "id" | "startedAt" | "durationMs" | "argv" | "config" | "replay" | "tool" | "environment";

interface ResultInput {
  plan: AppPlan;
  armRounds: readonly ArmRound[];
  /** The line that sends each kind of request. */
  sources?: Readonly<Record<string, SourceExcerpt>> | undefined;
  /**
   * The result's metadata, such as its id and command line, which cannot be derived from the events. `interrupted` says
   * why the run was interrupted.
   */
  meta: Pick<AppResult, RunMetaKey | "replayAll" | "faults" | "faultsReason" | "leftOut"> & {
    interrupted?: string | undefined;
  };
}

const FAKE_CLOCK_LIMITATION_NOTE =
  "the time between cron ticks, and whether a process still works at its next tick (the run advanced the clocks, and started new workers for each tick)";

/** Computes the result of the timed trials from the run's configuration and event log. This is a pure function. */
export function assembleAppResult({ plan, armRounds, sources = {}, meta }: ResultInput): AppResult {
  const { interrupted, ...envelope } = meta;
  const rounds = parseRounds(plan, armRounds);
  const record = readRecord(plan, rounds);
  const eventsOf = (trial: number) => record.trials[trial]!.events.events;
  const assumptions = findAssumptions(plan, { ...record, eventsOf }, (other) => readRecord(other, rounds));
  const { harms, refusals, ...verdict } = computeVerdict(record);
  // List the failures in the user's own code before known defects of the queue library.
  const rank = (harm: Failure) => (findLibraryDefect(harm, record) ? 1 : 0);
  const violations = harms.filter(({ excuse }) => !excuse).sort((a, b) => rank(a) - rank(b));
  const findings = violations.map((harm) => {
    const { suspects, evidence, ...explained } = explainFailure(harm, record);
    return {
      ...explained,
      arm: "app",
      fix: chooseJobFix(explained.check, findSuggestedFix(explained, record.rounds), plan.guarantee),
      property: harm.property,
      trial: harm.trial.id,
      fault: harm.trial.fault,
      ...(suspects.length > 1 && { isOfOverlap: true }),
      replay: makeRerunCommand(suspects, record, meta),
      ...locateEvidence(evidence, sources, plan),
    };
  });
  const locks = readLocks(plan, record.rounds);
  const hasLostLock = findings.some((finding) => /^lock (deleted|removed)/.test(finding.class));
  const { warnings, untested: doubts } = findWarnings(plan, record, hasLostLock ? [] : locks);
  const properties = [...verdict.properties, ...listOpenQuestions(plan, record, harms), ...doubts].map(
    (property): Property => {
      if (property.state !== "violated") return property;
      const own = findings.filter((finding) => finding.property === property.name);
      const lines = violations.find((harm) => harm.property === property.name)?.incidents?.[0]?.lines ?? [];
      const words = { message: joinFirstMessagePerCheck(own), findings: [...new Set(own.map(findingTag))] };
      return { ...property, ...words, ...(lines.length > 0 && { evidence: [...lines] }) };
    },
  );
  const excused = Map.groupBy(
    harms.filter(({ excuse }) => excuse),
    ({ property, kind, excuse, trial }) => `${property} ${kind} ${excuse === "tolerated" ? trial.id : excuse}`,
  );
  const trials = record.trials.map((trial) => makeTrialRow(trial, record, harms));
  const jobs = countJobs(record);
  const missed = interrupted === undefined ? meta.faults.filter(({ error }) => error !== undefined) : [];
  const hasMovedClocks = record.rounds.some(({ marks }) => marks("tick-over").length > 0);
  const notTested = hasMovedClocks ? [FAKE_CLOCK_LIMITATION_NOTE] : listFaultsOutsideJobs(record);
  if (record.rounds.some(({ holds }) => holds.length > 0) && !properties.some(({ name }) => name === "ownership"))
    notTested.push(`ownership: ${MISSING_SITUATIONS.ownership}`);
  const untested = properties.flatMap((one) => (one.state === "not tested" ? one.message : []));
  const inconclusiveReasons = [...new Set(untested), ...(refusals ? quoteRejectedRequests(record.rounds[0]!) : [])];
  const reason =
    joinFirstMessagePerCheck(findings) || inconclusiveReasons.join(" ") || describePassingRun(record, trials, jobs);
  return {
    schema: "harness.result/1",
    kind: "app",
    ...envelope,
    ...(notTested.length > 0 && { leftOut: [...new Set([...(meta.leftOut ?? []), ...notTested])] }),
    status: interrupted === undefined ? verdictOf(properties) : "interrupted",
    statusReason: interrupted === undefined ? reason : toSentence(interrupted),
    seed: plan.seed,
    program: [...plan.command],
    workers: plan.workers,
    roles: plan.roles?.map(({ name, command, processes }) => ({ name, program: [...command], processes })),
    properties,
    findings,
    jobs,
    trials,
    assumptions: assumptions.length > 0 ? assumptions : undefined,
    limits: [...excused.values()].map((same) => ({
      property: same[0]!.property,
      message: describeToleratedFailures(same, record),
    })),
    outcomes: record.trials.flatMap((trial) => faultOutcomes(trial, trials[trial.id]!)),
    takeOvers: record.rounds.flatMap(({ holds }) => holds).filter(({ next, release }) => next && !release).length,
    help: findings[0] ? (findings[0].fix ?? null) : null,
    locks: locks.map(({ unguarded: _, isLeaderLock: __, ...lock }) => lock),
    ...makeTimeSeries(record, violations[0]?.trial.round),
    output: [...new Set(record.rounds.flatMap(({ marks }) => marks("load-start")[0]?.detail.output ?? []))],
    warnings: [
      ...missed.map(({ name, target, error }) =>
        warning("app: fault not injected", toSentence(`The fault ${name} on ${target} ${error}`)),
      ),
      ...warnings,
    ],
  };
}

/** Lists the faults that were meant to interrupt a running job, but are not known to have done so, for the report. */
function listFaultsOutsideJobs({ trials, guarantee }: RunRecord): string[] {
  const targeted = trials.filter(({ aimed, missed }) => guarantee && aimed && !missed);
  const names = [...Map.groupBy(targeted, ({ fault }) => `${fault}`)].flatMap(([name, same]) =>
    interruptedNoJob(same) ? name : [],
  );
  return names.length > 0
    ? [`${names.join(", ")} during a job (no recorded command shows that the worker was running a job)`]
    : [];
}

const joinFirstMessagePerCheck = (findings: readonly { check: string; message: string }[]): string =>
  [...Map.groupBy(findings, ({ check }) => check).values()].map(([first]) => first!.message).join(" ");

/**
 * Quotes the first two rejected requests with their times, which show whether the service rejected them from the start.
 */
function quoteRejectedRequests({ events, nameWorker }: IndexedRound): string[] {
  const answers = listAnswers(events);
  const refusals = answers.filter(({ phase }) => phase === "fail").slice(0, 2);
  const firstNs = answers.reduce((leastNs, answer) => Math.min(leastNs, sentNs(answer)), Number.POSITIVE_INFINITY);
  const quoted = refusals.map((refusal) => {
    const when = `${formatNanoseconds(sentNs(refusal) - firstNs)} after the first request`;
    return `${nameWorker(refusal.worker)}, ${when}: ${describeAnswer(refusal.detail)}`;
  });
  return quoted.length > 0 ? [`${quoted.join("; ")}.`] : [];
}

/**
 * Builds the command line that retests only these faults. If the user gave `--faults`, it repeats the original command.
 */
function makeRerunCommand(
  trials: readonly Pick<RecordedTrial, "fault">[],
  { rounds }: RunRecord,
  { replay, replayAll }: ResultInput["meta"],
): string {
  const isGiven = rounds.some(({ marks }) => marks("step")[0]?.detail.name === GIVEN_STEP);
  if (replayAll === undefined || isGiven) return replay;
  const faults = [...new Set(trials.flatMap(({ fault }) => fault ?? []))];
  const flag = faults.length > 0 ? `--only-faults ${shellQuote(faults.join(","))}` : "--faults none";
  return replayAll.replace("harness app", () => `harness app ${flag}`);
}

/** Counts the finished, lost and duplicated jobs under faults, or in the fault-free run if there were none. */
function countJobs({ ledger, trials, guarantee }: RunRecord): AppResult["jobs"] {
  const units = ledger.filter(({ trial }) => guarantee && (trial > 0 || trials.length === 1));
  const done = units.filter(({ effects }) => effects.length > 0);
  const undone = units.filter(isMissing);
  const unfinished = undone.filter(({ trial }) => {
    const { healing, isComplete } = trials[trials[trial]!.sharesWith ?? trial]!;
    return !isComplete || healing?.attempts.at(-1)?.waiting.length;
  }).length;
  return {
    expected: done.filter(({ owesEffect }) => owesEffect).length + undone.length || null,
    done: done.length,
    twice: done.filter(isRepeated).length,
    most: done.reduce((most, unit) => Math.max(most, appliedEffects(unit).length), 0),
    harmless: done.reduce((sum, unit) => sum + unit.effects.length - appliedEffects(unit).length, 0),
    lost: undone.length - unfinished,
    unfinished,
  };
}

function describePassingRun(
  { guarantee }: RunRecord,
  trials: readonly FaultTrialOutcome[],
  { harmless, expected }: AppResult["jobs"],
): string {
  if (trials.length === 0) return "Nothing was recorded.";
  const faults = [...new Set(trials.flatMap(({ fault, missed }) => (!missed && fault) || []))];
  return [
    faults.length === 0
      ? "No faults were injected, so this run does not test failure handling."
      : describeFaults(faults),
    harmless > 0 &&
      `${formatCountWithNoun(harmless, "effect")} repeated an earlier idempotency key, and therefore did not count as duplicated.`,
    guarantee &&
      expected === null &&
      "The run does not know how many jobs were accepted, so it cannot detect a lost job. For a scheduled job, give --due.",
  ]
    .filter(Boolean)
    .join(" ");
}

/** Names the injected faults if they fit on one line. Otherwise it refers to the report's table of trials. */
const describeFaults = (faults: readonly string[]): string =>
  faults.length <= 3 ? `Injected faults: ${faults.join(", ")}.` : "The table of trials lists the injected faults.";

const TIME_SERIES_POINTS = 60;
const NULL_LATENCY_FIELDS = { acquireP50Ms: null, acquireP90Ms: null, acquireP99Ms: null, acquireMaxMs: null };

/** Builds the report's chart of finished and duplicated jobs over time, for one fault test (by default the last). */
function makeTimeSeries({ rounds, ledger, trials }: RunRecord, round = rounds.at(-1)?.round ?? 1) {
  const events = rounds.find((one) => one.round === round)?.events ?? [];
  const loadStartNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
  const endNs = events.findLast(({ op }) => op === "round")?.atNs ?? loadStartNs;
  const seriesStepMs = Math.max(100, Math.ceil((endNs - loadStartNs) / 1e6 / TIME_SERIES_POINTS / 100) * 100);
  const stepOf = (atNs: number) => Math.max(0, Math.floor((Math.min(atNs, endNs) - loadStartNs) / 1e6 / seriesStepMs));
  const series = Array.from({ length: stepOf(endNs) + 1 }, (_, step) => ({
    atMs: step * seriesStepMs,
    round,
    offered: 0,
    achieved: 0,
    duplicates: 0,
    ...NULL_LATENCY_FIELDS,
  }));
  for (const unit of ledger.filter(({ trial }) => trials[trial]!.round === round))
    for (const [index, { atNs }] of appliedEffects(unit).entries())
      series[stepOf(atNs)]![index === 0 ? "achieved" : "duplicates"] += 1;
  return { series, seriesStepMs, loadStartNs };
}
