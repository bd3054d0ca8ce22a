// Builds the list of all submitted jobs and requests with their observed side effects, from which lost and duplicated
// jobs are found.

import { type AppPlan, findTimetable } from "../../service/plan.ts";
import {
  type AppEvent,
  listAnswers,
  listEffects,
  listMarks,
  listWorkerEvents,
  sentNs,
} from "../../service/record/events.ts";
import type { Guess } from "../infer/guess.ts";
import { chooseEffectMatcher, type EffectToJobMatcher, type JobIdFormat, learnJobNames } from "../infer/job-names.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import { type Downtime, matchEffectsToCronRuns } from "./tick-ledger.ts";

export interface ReadJobsOptions {
  /**
   * How job ids appear in side effects, as learned from the fault-free run. If absent, this is inferred from the given
   * events.
   */
  names?: JobIdFormat | undefined;
  trial?: number;
  /**
   * The jobs that the same workers finished before these events. Another side effect of such a job counts as a
   * duplicate.
   */
  earlier?: readonly JobRecord[];
  /** The periods in which workers were down, which excuse a missed cron run. */
  downtimes?: readonly Downtime[];
}

type JobSubmission = Pick<JobRecord, "name" | "offeredNs"> & { accepted: boolean };

/**
 * Lists one round's jobs with their effects. Effects are matched by job name. If they do not contain it, each distinct
 * effect is assigned to the latest job that has none.
 */
export function readJobs(
  plan: AppPlan,
  events: readonly AppEvent[],
  { names, trial = 0, earlier = [], downtimes = [] }: ReadJobsOptions = {},
): { units: JobRecord[]; guess: Guess | undefined } {
  if (findTimetable(plan)) return { units: matchEffectsToCronRuns(plan, events, trial, downtimes), guess: undefined };
  const before = new Map(earlier.filter(({ effects }) => effects.length > 0).map((unit) => [`${unit.name}`, unit]));
  // In the fault-free run, expect no particular jobs from a batch producer. That run is what defines the expected jobs
  // for later tests.
  const { batch, ...learned } = names ?? { ...learnJobNames(plan, events), batch: undefined };
  const matching = chooseEffectMatcher(plan, { batch, ...learned }, events, new Set(before.keys()));
  const offered = readSubmissions(events, [...(batch ?? [])]).map(
    ({ name, ...offer }): JobRecord => ({
      ...offer,
      name: matching.isByName ? name : undefined,
      trial,
      owesEffect: offer.accepted && plan.effects !== undefined,
      effects: [],
    }),
  );
  const takeOpenUnit = matching.isByName
    ? matchEffectsByJobName(offered, matching)
    : createLatestJobFinder(offered, matching);

  const unasked: JobRecord[] = [];
  const known = new Map<string, JobRecord>();
  function addUnasked(name: string, atNs: number): JobRecord {
    const old = before.get(name);
    const isSurplus = offered.length > 0;
    const unit: JobRecord = old
      ? { ...old, trial, effects: [...old.effects] }
      : { name, trial, offeredNs: atNs, accepted: undefined, owesEffect: false, isSurplus, effects: [] };
    unasked.push(unit);
    return unit;
  }
  for (const { atNs, job, worker, incarnation = 1, outcome, detail } of listEffects(events)) {
    // A side effect with a job id that was seen before is not always a duplicate, because a later batch from the
    // producer may reuse the same ids.
    const mayFill = matching.isByName || !(known.has(job) || before.has(job));
    const unit = (mayFill ? takeOpenUnit(job, atNs) : undefined) ?? known.get(job) ?? addUnasked(job, atNs);
    known.set(job, Object.assign(unit, { name: job }));
    unit.effects.push({ atNs, worker, incarnation, text: detail.text, harmless: outcome === "fenced" });
  }

  // If the receiver ignored a request because another job had used the same idempotency key, record that request's job
  // as lost.
  for (const { atNs, detail } of listWorkerEvents(events, "shared-key")) {
    if (known.has(detail.job)) continue;
    const [name] = matching.isByName ? matching.findJobs(detail.job) : [];
    const isMeant = (unit: JobRecord) => lacksEffect(unit) && unit.name === name && unit.offeredNs < atNs;
    const unit = offered.length > 0 ? offered.findLast(isMeant) : addUnasked(detail.job, atNs);
    if (unit) known.set(detail.job, Object.assign(unit, { name: detail.job, owesEffect: true }));
  }
  const ofClient = plan.work.from === "command" && !batch ? readClientRequests(events, trial) : [];
  return { units: [...offered, ...unasked, ...ofClient], guess: matching.guess };
}

/** Finds the submitted job that caused a side effect, among the jobs that have no side effect yet. */
type FindJobForEffect = (effect: string, atNs: number) => JobRecord | undefined;

function matchEffectsByJobName(offered: readonly JobRecord[], { findJobs }: EffectToJobMatcher): FindJobForEffect {
  const byName = Map.groupBy(offered, ({ name = "" }) => name);
  return (effect, atNs) => {
    const [job = ""] = findJobs(effect);
    return byName.get(job)?.findLast(({ offeredNs, effects }) => offeredNs < atNs && effects.length === 0);
  };
}

/**
 * For side effects without a job id: assigns each to the latest submitted job that has none yet, preferring jobs that
 * the program accepted.
 */
function createLatestJobFinder(offered: readonly JobRecord[], { isStray }: EffectToJobMatcher): FindJobForEffect {
  const open: JobRecord[] = [];
  let next = 0;
  return (effect, atNs) => {
    if (isStray(effect)) return undefined;
    while ((offered[next]?.offeredNs ?? atNs) < atNs) open.push(offered[next++]!);
    const accepted = open.findLastIndex((unit) => unit.accepted);
    return open.splice(accepted < 0 ? open.length - 1 : accepted, 1)[0];
  };
}

function readSubmissions(events: readonly AppEvent[], batch: readonly string[]): JobSubmission[] {
  const offers: JobSubmission[] = [];
  const byJob = new Map<string, JobSubmission>();
  let lastBatch: JobSubmission[] = [];
  for (const event of events) {
    const { job, atNs: offeredNs } = event;
    if (event.op === "round" && event.outcome === "load-end") {
      for (const offer of lastBatch) offer.accepted = event.detail.isBatch;
    } else if (event.op === "arrive" && job === undefined) {
      lastBatch = batch.map((name) => ({ name, offeredNs, accepted: false }));
      for (const offer of lastBatch) offers.push(offer);
    } else if (event.op === "arrive" && job !== undefined) {
      const offer = byJob.get(job) ?? { name: job, offeredNs, accepted: false };
      if (!byJob.has(job)) offers.push(offer);
      byJob.set(job, offer);
      if (event.phase === "ok" || event.phase === "fail") offer.accepted = event.phase === "ok";
    }
  }
  return offers;
}

/**
 * Lists the requests of the user's own load generator. They may ask for missing resources, so only a 5xx or no response
 * counts as rejected. If the generator fails, that counts as one more rejection.
 */
function readClientRequests(events: readonly AppEvent[], trial: number): JobRecord[] {
  const makeUnit = (name: string, offeredNs: number, accepted: boolean): JobRecord => {
    return { name, trial, offeredNs, accepted, owesEffect: false, effects: [] };
  };
  const requests = listAnswers(events).map((answer) => {
    const { request, status } = answer.detail;
    return makeUnit(request, sentNs(answer), status > 0 && status < 500);
  });
  const failures = listMarks(events, "load-end").filter(({ detail }) => detail.hasFailed);
  return [...requests, ...failures.map(({ atNs }) => makeUnit("--start", atNs, false))];
}
