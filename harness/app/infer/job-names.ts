// Decides whether an effect belongs to the job whose name it has, or whether effects are only counted.
import type { AppPlan } from "../../program/plan.ts";
import { type AppEvent, listEffects, listMarks } from "../../program/record/events.ts";
import { wordsOf } from "../record/redis-commands.ts";
import type { Guess } from "./guess.ts";

export interface JobNames {
  /** The names of the jobs that the `--start` command added. Undefined if the run does not know what it adds. */
  batch: ReadonlySet<string> | undefined;
  /** True if effects have the names under which their jobs were offered. */
  areOffered: boolean;
  /** What all names look like, with `#` for a number: `order-#`. Undefined if they have no such form. */
  form: string | undefined;
}

/** How effects are matched to jobs in one round. */
export interface Matching {
  isByName: boolean;
  /** The offered jobs that the name of an effect may mean. A request to `/letters/7` is the effect of the job 7. */
  findJobs(effect: string): string[];
  /** Whether this name can be that of no job, such as `undefined`. */
  isStray(effect: string): boolean;
  /** Set if the choice between matching by name and counting was uncertain. */
  guess?: Guess | undefined;
}

/** Drops the events of the baseline's second `--start`, which only checks whether the command can add new jobs. */
export function beforeSecondBatch(events: readonly AppEvent[]): readonly AppEvent[] {
  const againNs = listMarks(events, "again")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return events.filter(({ atNs, outcome }) => atNs < againNs || outcome === "copies-ended");
}

const listNames = (events: readonly AppEvent[]): string[] => [...new Set(listEffects(events).map(({ job }) => job))];
const hasNumber = (name: string): boolean => /\d/.test(name);
const formOf = (name: string): string => name.replace(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|\d+/g, "#");
const isMost = (part: readonly unknown[], all: readonly unknown[]): boolean => 2 * part.length > all.length;

/** The words in which the run sends the number of a job, such as `order-{id}`. */
const listTemplates = ({ work }: AppPlan): string[] =>
  JSON.stringify(work).match(/[\p{L}\p{N}_-]*\{id\}[\p{L}\p{N}_-]*/gu) ?? [];

/** Makes the function that finds the offered jobs in a name: by their numbers, the words that had them, or their UUIDs. */
function makeJobFinder(plan: AppPlan, events: readonly AppEvent[]): Matching["findJobs"] {
  const templates = ["{id}", ...listTemplates(plan)];
  const jobs = new Map<string, string>();
  for (const event of events) {
    const { job } = event;
    if (event.op !== "arrive" || job === undefined) continue;
    for (const template of templates) jobs.set(template.replace("{id}", job), job);
    if (event.detail.uuid) jobs.set(event.detail.uuid, job);
  }
  return (effect) => [...new Set([effect, ...wordsOf(effect)].flatMap((word) => jobs.get(word) ?? []))];
}

export function learnJobNames(plan: AppPlan, baseline: readonly AppEvent[]): JobNames {
  const events = beforeSecondBatch(baseline);
  const names = listNames(events);
  const forms = new Set(names.map(formOf));
  const form = forms.size === 1 && names.every(hasNumber) ? [...forms][0] : undefined;
  if (listMarks(events, "load-end").some(({ detail }) => detail.isBatch)) {
    const batch = new Set(names);
    const second = listEffects(baseline).slice(listEffects(events).length);
    const known = second.filter(({ job }) => batch.has(job));
    return { batch, areOffered: second.length === 0 || isMost(known, second), form };
  }
  const findJobs = makeJobFinder(plan, events);
  const offered = names.filter((name) => findJobs(name).length === 1);
  const numbered = names.filter((name) => hasNumber(name) || offered.includes(name));
  return { batch: undefined, areOffered: names.length === 0 || isMost(offered, numbered), form };
}

/**
 * The baseline decides between names and counting, and one unknown name does not change that. But job numbers begin at 1, as those of a queue or
 * a table do. So a later round can show that the names of the baseline fitted by chance.
 * @param earlier the names of jobs that were done before these events
 */
export function chooseMatching(
  plan: AppPlan,
  { batch, areOffered, form }: JobNames,
  events: readonly AppEvent[],
  earlier: ReadonlySet<string>,
): Matching {
  const findJobs = batch ? (effect: string) => (batch.has(effect) ? [effect] : []) : makeJobFinder(plan, events);
  const stated = plan.assume?.["job-names"];
  if (stated !== undefined) return { isByName: stated, findJobs, isStray: () => false };

  const isStray = (effect: string) => form !== undefined && !hasNumber(effect);
  const names = listNames(events);
  const unknown = names.filter((name) => findJobs(name).length !== 1 && !earlier.has(name));
  const makeGuess = (isAssumed: boolean, evidence: string) => ({ name: "job-names", isAssumed, evidence });
  if (!areOffered) {
    // If only some effect names match job numbers, those matches may be accidental.
    const isMixed = !batch && unknown.length > 0 && names.some((name) => findJobs(name).length === 1);
    const evidence = `The effect "${unknown[0]}" does not match any job's name, so the effects were only counted.`;
    return { isByName: false, findJobs, isStray, ...(isMixed && { guess: makeGuess(false, evidence) }) };
  }
  if (
    batch &&
    !isMost(
      names.filter((name) => batch.has(name)),
      names,
    )
  )
    return { isByName: false, findJobs, isStray };

  const own = batch ? undefined : unknown.find((name) => findJobs(name).length > 1 || mayComeFromCounter(name, events));
  if (own !== undefined) {
    const evidence = `The effect "${own}" does not match any job's number, so effects were counted instead of matched by name.`;
    return { isByName: false, findJobs, isStray, guess: makeGuess(false, evidence) };
  }
  const evidence = `Without faults, each effect had the name of its job. So "${unknown[0]}" was not counted for any job.`;
  // The baseline's batch defines the job names, so none of its names can be unknown.
  const hasOffers = batch !== undefined || events.some(({ op, job }) => op === "arrive" && job !== undefined);
  return { isByName: true, findJobs, isStray, guess: hasOffers && unknown[0] ? makeGuess(true, evidence) : undefined };
}

/** Whether a number in this effect name could come from the program's own counter, which retries can push ahead of the job numbers. */
function mayComeFromCounter(name: string, events: readonly AppEvent[]): boolean {
  const lastJob = Number(events.findLast(({ op }) => op === "arrive")?.job);
  return wordsOf(name).some((word) => /^[1-9]\d*$/.test(word) && Number(word) <= 2 * lastJob + 10);
}
