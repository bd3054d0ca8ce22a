// Decides whether observed side effects, such as log lines, can be matched to jobs by id, or can only be counted.
import type { AppPlan } from "../../service/plan.ts";
import { type AppEvent, listEffects, listMarks } from "../../service/record/events.ts";
import { wordsOf } from "../record/redis-commands.ts";
import type { Guess } from "./guess.ts";

export interface JobIdFormat {
  /** The ids of the jobs that one run of the user's `--start` command enqueues. Undefined if they are unknown. */
  batch: ReadonlySet<string> | undefined;
  /** True if the observed side effects, such as log lines, contain the ids with which the jobs were submitted. */
  areOffered: boolean;
  /** The pattern that all job names follow, with `#` for a number, such as `order-#`. Undefined if there is none. */
  form: string | undefined;
}

/** Matches observed side effects, such as log lines, to the submitted jobs that caused them. */
export interface EffectToJobMatcher {
  isByName: boolean;
  /**
   * Finds the submitted jobs whose id appears in a side effect. For example, a request to `/letters/7` matches job 7.
   */
  findJobs(effect: string): string[];
  /** Whether the id captured from a side effect cannot belong to any job, as when the program logs "sent undefined". */
  isStray(effect: string): boolean;
  /**
   * An assumption to report, if it was unclear whether side effects should be matched to jobs by id or only counted.
   */
  guess?: Guess | undefined;
}

/**
 * The fault-free run calls the producer a second time, only to see whether it adds new jobs. This drops the events from
 * that second call on.
 */
export function firstBatchEvents(events: readonly AppEvent[]): readonly AppEvent[] {
  const againNs = listMarks(events, "again")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return events.filter(({ atNs, outcome }) => atNs < againNs || outcome === "copies-ended");
}

const listCompletedJobNames = (events: readonly AppEvent[]): string[] => [
  ...new Set(listEffects(events).map(({ job }) => job)),
];
const hasNumber = (name: string): boolean => /\d/.test(name);
const maskNumbersAndUuids = (name: string): string => name.replace(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|\d+/g, "#");
const isMajority = (part: readonly unknown[], all: readonly unknown[]): boolean => 2 * part.length > all.length;

/** Lists the words in the user's job options that contain the job id placeholder, such as `order-{id}`. */
const listJobIdTemplates = ({ work }: AppPlan): string[] =>
  JSON.stringify(work).match(/[\p{L}\p{N}_-]*\{id\}[\p{L}\p{N}_-]*/gu) ?? [];

/**
 * Returns a function that finds the submitted jobs that a side effect mentions: by job number, by a templated id such
 * as `order-7`, or by UUID.
 */
function makeJobFinder(plan: AppPlan, events: readonly AppEvent[]): EffectToJobMatcher["findJobs"] {
  const templates = ["{id}", ...listJobIdTemplates(plan)];
  const jobs = new Map<string, string>();
  for (const event of events) {
    const { job } = event;
    if (event.op !== "arrive" || job === undefined) continue;
    for (const template of templates) jobs.set(template.replace("{id}", job), job);
    if (event.detail.uuid) jobs.set(event.detail.uuid, job);
  }
  return (effect) => [...new Set([effect, ...wordsOf(effect)].flatMap((word) => jobs.get(word) ?? []))];
}

export function learnJobNames(plan: AppPlan, baseline: readonly AppEvent[]): JobIdFormat {
  const events = firstBatchEvents(baseline);
  const names = listCompletedJobNames(events);
  const forms = new Set(names.map(maskNumbersAndUuids));
  const form = forms.size === 1 && names.every(hasNumber) ? [...forms][0] : undefined;
  if (listMarks(events, "load-end").some(({ detail }) => detail.isBatch)) {
    const batch = new Set(names);
    const second = listEffects(baseline).slice(listEffects(events).length);
    const known = second.filter(({ job }) => batch.has(job));
    return { batch, areOffered: second.length === 0 || isMajority(known, second), form };
  }
  const findJobs = makeJobFinder(plan, events);
  const offered = names.filter((name) => findJobs(name).length === 1);
  const numbered = names.filter((name) => hasNumber(name) || offered.includes(name));
  return { batch: undefined, areOffered: names.length === 0 || isMajority(offered, numbered), form };
}

/**
 * Chooses whether a round's effects are matched to jobs by name or only counted. The baseline normally decides, but its
 * names may have matched by chance, because the program's own counters also start at 1.
 * @param earlier the names of jobs that were done before these events
 */
export function chooseEffectMatcher(
  plan: AppPlan,
  { batch, areOffered, form }: JobIdFormat,
  events: readonly AppEvent[],
  earlier: ReadonlySet<string>,
): EffectToJobMatcher {
  const findJobs = batch ? (effect: string) => (batch.has(effect) ? [effect] : []) : makeJobFinder(plan, events);
  const stated = plan.assume?.["job-names"];
  if (stated !== undefined) return { isByName: stated, findJobs, isStray: () => false };

  const isStray = (effect: string) => form !== undefined && !hasNumber(effect);
  const names = listCompletedJobNames(events);
  const unknown = names.filter((name) => findJobs(name).length !== 1 && !earlier.has(name));
  const makeGuess = (isAssumed: boolean, evidence: string) => ({ name: "job-names", isAssumed, evidence });
  if (!areOffered) {
    // If only some side effects contain a submitted job's number, those matches may be accidental, so report the
    // decision as an assumption.
    const isMixed = !batch && unknown.length > 0 && names.some((name) => findJobs(name).length === 1);
    const evidence = `The effect "${unknown[0]}" does not match any job's name, so effects were counted instead of matched by name.`;
    return { isByName: false, findJobs, isStray, ...(isMixed && { guess: makeGuess(false, evidence) }) };
  }
  if (
    batch &&
    !isMajority(
      names.filter((name) => batch.has(name)),
      names,
    )
  )
    return { isByName: false, findJobs, isStray };

  const own = batch
    ? undefined
    : unknown.find((name) => findJobs(name).length > 1 || mayBeAutoIncrementId(name, events));
  if (own !== undefined) {
    const evidence = `The effect "${own}" does not match any job's number, so effects were counted instead of matched by name.`;
    return { isByName: false, findJobs, isStray, guess: makeGuess(false, evidence) };
  }
  const evidence = `Without faults, every effect named its job. So the unmatched effect "${unknown[0]}" was not counted for any job.`;
  // Report a side effect as matching no job only if the submitted job ids are known. They are not known on a batch
  // producer's first run.
  const hasOffers = batch !== undefined || events.some(({ op, job }) => op === "arrive" && job !== undefined);
  return { isByName: true, findJobs, isStray, guess: hasOffers && unknown[0] ? makeGuess(true, evidence) : undefined };
}

/**
 * Whether a number in a side effect could be the program's own row id instead of our job number. Retries can push such
 * ids ahead of the job numbers.
 */
function mayBeAutoIncrementId(name: string, events: readonly AppEvent[]): boolean {
  const lastJob = Number(events.findLast(({ op }) => op === "arrive")?.job);
  return wordsOf(name).some((word) => /^[1-9]\d*$/.test(word) && Number(word) <= 2 * lastJob + 10);
}
