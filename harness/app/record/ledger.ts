// The ledger has one unit for each job or request, with the effects that it had.

import { groupBy } from "../../core/collections.ts";
import { type AppPlan, findTimetable } from "../../program/plan.ts";
import {
  type AppEvent,
  listAnswers,
  listEffects,
  listMarks,
  listWorkerEvents,
  sentNs,
} from "../../program/record/events.ts";
import type { Guess } from "../infer/guess.ts";
import { chooseMatching, type JobNames, learnJobNames, type Matching } from "../infer/job-names.ts";
import { isUndone } from "../judge/guarantee.ts";
import type { WorkUnit } from "../judge/record.ts";
import { type Downtime, readTickLedger } from "./tick-ledger.ts";

export interface LedgerOptions {
  /** Absent if the events are those of the baseline. */
  names?: JobNames | undefined;
  trial?: number;
  /** Jobs that these processes did earlier. A further effect of one is recorded here as a duplicate. */
  earlier?: readonly WorkUnit[];
  /** Periods in which workers were down, and may miss a tick. */
  downtimes?: readonly Downtime[];
}

type Offer = Pick<WorkUnit, "name" | "offeredNs"> & { accepted: boolean };

/**
 * The ledger of one round. An effect belongs to the unit whose name it has. If the program names its effects in another way, they are
 * counted: each new name fills the latest unit that has none.
 */
export function readLedger(
  plan: AppPlan,
  events: readonly AppEvent[],
  { names, trial = 0, earlier = [], downtimes = [] }: LedgerOptions = {},
): { units: WorkUnit[]; guess: Guess | undefined } {
  if (findTimetable(plan)) return { units: readTickLedger(plan, events, trial, downtimes), guess: undefined };
  const before = new Map(earlier.filter(({ effects }) => effects.length > 0).map((unit) => [`${unit.name}`, unit]));
  // The baseline's batch defines which jobs later batches should have, so nothing is expected of it.
  const { batch, ...learned } = names ?? { ...learnJobNames(plan, events), batch: undefined };
  const matching = chooseMatching(plan, { batch, ...learned }, events, new Set(before.keys()));
  const offered = readOffers(events, [...(batch ?? [])]).map(
    ({ name, ...offer }): WorkUnit => ({
      ...offer,
      name: matching.isByName ? name : undefined,
      trial,
      owesEffect: offer.accepted && plan.effects !== undefined,
      effects: [],
    }),
  );
  const takeOpenUnit = matching.isByName ? matchByName(offered, matching) : matchByCount(offered, matching);

  const unasked: WorkUnit[] = [];
  const known = new Map<string, WorkUnit>();
  function addUnasked(name: string, atNs: number): WorkUnit {
    const old = before.get(name);
    const isSurplus = offered.length > 0;
    const unit: WorkUnit = old
      ? { ...old, trial, effects: [...old.effects] }
      : { name, trial, offeredNs: atNs, accepted: undefined, owesEffect: false, isSurplus, effects: [] };
    unasked.push(unit);
    return unit;
  }
  for (const { atNs, job, worker, incarnation = 1, outcome, detail } of listEffects(events)) {
    // A later batch may reuse job names, so a known name can still belong to a new job.
    const mayFill = matching.isByName || !(known.has(job) || before.has(job));
    const unit = (mayFill ? takeOpenUnit(job, atNs) : undefined) ?? known.get(job) ?? addUnasked(job, atNs);
    known.set(job, Object.assign(unit, { name: job }));
    unit.effects.push({ atNs, worker, incarnation, text: detail.text, harmless: outcome === "fenced" });
  }

  // A request that was ignored for a shared idempotency key identifies a lost job.
  for (const { atNs, detail } of listWorkerEvents(events, "shared-key")) {
    if (known.has(detail.job)) continue;
    const [name] = matching.isByName ? matching.findJobs(detail.job) : [];
    const isMeant = (unit: WorkUnit) => isUndone(unit) && unit.name === name && unit.offeredNs < atNs;
    const unit = offered.length > 0 ? offered.findLast(isMeant) : addUnasked(detail.job, atNs);
    if (unit) known.set(detail.job, Object.assign(unit, { name: detail.job, owesEffect: true }));
  }
  const ofClient = plan.work.from === "command" && !batch ? readClient(events, trial) : [];
  return { units: [...offered, ...unasked, ...ofClient], guess: matching.guess };
}

/** Finds the submitted job that an effect belongs to, among those that have none yet. */
type TakeOpenUnit = (effect: string, atNs: number) => WorkUnit | undefined;

function matchByName(offered: readonly WorkUnit[], { findJobs }: Matching): TakeOpenUnit {
  const byName = groupBy(offered, ({ name = "" }) => name);
  return (effect, atNs) => {
    const [job = ""] = findJobs(effect);
    return byName.get(job)?.findLast(({ offeredNs, effects }) => offeredNs < atNs && effects.length === 0);
  };
}

/** Matches effects, in time order, to jobs without one. Accepted jobs are preferred. */
function matchByCount(offered: readonly WorkUnit[], { isStray }: Matching): TakeOpenUnit {
  const open: WorkUnit[] = [];
  let next = 0;
  return (effect, atNs) => {
    if (isStray(effect)) return undefined;
    while ((offered[next]?.offeredNs ?? atNs) < atNs) open.push(offered[next++]!);
    const accepted = open.findLastIndex((unit) => unit.accepted);
    return open.splice(accepted < 0 ? open.length - 1 : accepted, 1)[0];
  };
}

function readOffers(events: readonly AppEvent[], batch: readonly string[]): Offer[] {
  const offers: Offer[] = [];
  const byJob = new Map<string, Offer>();
  let lastBatch: Offer[] = [];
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
 * The work of the user's own load. It may ask for what is not there, so of its requests only a status of 500 or more is a refusal. If the command
 * ends with an error, that is one more.
 */
function readClient(events: readonly AppEvent[], trial: number): WorkUnit[] {
  const makeUnit = (name: string, offeredNs: number, accepted: boolean): WorkUnit => {
    return { name, trial, offeredNs, accepted, owesEffect: false, effects: [] };
  };
  const requests = listAnswers(events).map((answer) => {
    const { request, status } = answer.detail;
    return makeUnit(request, sentNs(answer), status > 0 && status < 500);
  });
  const failures = listMarks(events, "load-end").filter(({ detail }) => detail.hasFailed);
  return [...requests, ...failures.map(({ atNs }) => makeUnit("--start", atNs, false))];
}
