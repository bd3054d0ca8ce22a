import type { ArmRound, Evidence, Finding } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { capital } from "../results/causes.ts";
import { copyFaults, howEnded } from "./cause-words.ts";
import { wordsOf } from "./job-trail.ts";
import { copyOf, effectsOf, partsOf, type SeenHold } from "./locks.ts";
import { type Fate, fateOf, jobDuration } from "./lost-causes.ts";
import type { AppPlan } from "./plan.ts";
import { commandsByJob, endOf, jobCommandOf } from "./taken-back.ts";

/** The jobs that should have been done, but were not. */
export interface Missing {
  /** How many jobs should have been done. null: not known. */
  expected: number | null;
  /** Never done, and nobody will do them. */
  lost: number;
  /** Not done yet when the run ended, or nobody knows whether they will be done. */
  unfinished: number;
  /** Why nobody knows whether the unfinished jobs will be done. */
  unfinishedBecause: string;
  /** Jobs that had no effect even without faults, although they were in Redis. */
  neverDone: readonly string[];
  /** Jobs that were done, and that Redis still has as open. */
  doneButOpen: readonly (readonly [job: string, place: string])[];
  /** `job 7`, `jobs 7, 8 and 2 more`, or `3 jobs` if the names are not known. */
  which: string;
  /** True: copies finished the missing jobs, but no effect was seen. A killed copy may not have reported the effect. */
  mayBeDone: boolean;
  /** The jobs whose effect a killed copy may not have reported, if other jobs were certainly lost. */
  doubtful: readonly string[];
  /** Why jobs were lost, as far as the commands of the copies show. The sum of the counts is at most `lost`. */
  causes: readonly LostCause[];
  /** Where the queue has jobs that it has given up. */
  givenUp: string;
  /**
   * The number of distinct effects beyond the number of jobs. Above 0, the names of effects contain more than the job,
   * and this hides duplicates.
   */
  surplus: number;
}

/** Jobs that were lost for the same reason. */
interface LostCause {
  class: string;
  jobs: readonly string[];
  /** The number of jobs, including those whose names are not known. */
  count: number;
  because: string;
  evidence: readonly Evidence[];
}

interface Rounds {
  plan: AppPlan;
  calm: ArmRound | undefined;
  judged: ArmRound;
  /** Only the locks of jobs. */
  holds: readonly SeenHold[];
  allHolds: readonly SeenHold[];
}

export function missingJobs({ plan, calm, judged, holds, allHolds }: Rounds): Missing {
  const open = openJobs(judged.events);
  const { expected, surplus = 0, ...all } = expectedJobs(plan, calm, judged);
  const end = endOfWork(judged.events);
  // If the queue still has work, its open jobs are handled below.
  const later = end?.outcome === "drained" ? all.names.filter((job) => open.has(job)) : [];
  const names = all.names.filter((job) => !later.includes(job));
  const missing = all.missing - later.length;
  const healedNs = judged.events.find(({ outcome }) => outcome === "healed")?.atNs ?? Number.POSITIVE_INFINITY;
  // After the faults, the run ends copies only to finish or to skip an hour. These ends do not explain a lost job.
  const events = judged.events.filter(
    ({ op, outcome, atNs }) => op !== "worker" || outcome === "crashed" || atNs < healedNs,
  );
  const givenUp = namesIn(end?.detail?.givenUp);
  const isElsewhere = keepsJobsElsewhere(calm?.events ?? []);
  const isOver = end?.outcome === "drained" && !isElsewhere;
  const commands = commandsByJob(events);
  const seen = { events, windows: copyFaults(judged), duration: jobDuration((calm ?? judged).events) };
  const fates = names.flatMap((job) => fateOf(job, commands.get(job) ?? [], seen) ?? []);
  // A kill can hide an effect only if effects are read from the output.
  const isReadFromOutput = plan.effects.in === "output";
  const noted = new Set(listOf(afterCopies(judged.events)?.notedAsDone));
  const silent = fates.filter(
    (fate) => isReadFromOutput && (noted.has(fate.job) || (fate.end === "finished" && fate.mayBeDone)),
  );
  const inSilence = isReadFromOutput ? finishedInSilence(holds, events) : 0;
  const areAllSilent = missing <= Math.max(silent.length, fates.length === missing ? 0 : inSilence);
  const mayBeDone = isOver && missing > 0 && areAllSilent && givenUp === "";
  const causes = isOver
    ? causesOf(fates.filter((fate) => !silent.includes(fate)))
    : stuckJobs(
        { missing, names, holds: allHolds, fates, left: listOf(end?.detail?.left), open },
        events,
        calm?.events,
      );
  const known = causes.reduce((sum, { count }) => sum + count, 0);
  const done = new Set(effectsOf(judged.events).map(({ job }) => job));
  const lost = isOver ? (mayBeDone ? 0 : missing - (givenUp === "" ? silent.length : 0)) : known;
  return {
    expected,
    lost,
    unfinished: later.length + (isOver ? 0 : missing - lost),
    unfinishedBecause: isElsewhere
      ? "no command of the copies had them, so they are probably not kept in Redis. Nobody can see there whether the program does them later, or never."
      : `Redis still has work${inPlaces([...listOf(end?.detail?.left), ...later.flatMap((job) => open.get(job) ?? [])])}: the program may do it later, or never.`,
    neverDone: listOf(afterCopies(calm?.events ?? [])?.undone),
    doneButOpen: [...open].filter(([job]) => done.has(job)),
    which: whichJobs(missing, names),
    mayBeDone,
    doubtful: isOver && lost > 0 && lost < missing ? silent.map(({ job }) => job) : [],
    causes: lost === 0 ? [] : causes,
    givenUp,
    surplus,
  };
}

/** The moment at which the run stopped waiting for jobs. */
const endOfWork = (events: readonly HistoryEvent[]) =>
  events.findLast(({ op, outcome }) => op === "round" && (outcome === "drained" || outcome === "gave-up"));

/** What the run found in Redis when its copies had ended. */
const afterCopies = (events: readonly HistoryEvent[]) =>
  events.find(({ op, outcome }) => op === "round" && outcome === "copies-ended")?.detail;

/** The jobs that are still open in Redis, each with its place. */
const openJobs = (events: readonly HistoryEvent[]): ReadonlyMap<string, string> =>
  new Map((afterCopies(events)?.open ?? []) as [string, string][]);

/**
 * Whether copies did jobs that they did not get from Redis. Then an empty Redis does not prove that all jobs are done.
 */
function keepsJobsElsewhere(calm: readonly HistoryEvent[]): boolean {
  const messages = afterCopies(calm)?.messages;
  const done = new Set(effectsOf(calm).map(({ job }) => job));
  const isSeen = calm.some((event) => event.op === "trace" && event.job !== undefined && jobCommandOf(event).gets);
  return typeof messages === "number" && 2 * messages < done.size && !isSeen;
}

function inPlaces(places: readonly string[]): string {
  const all = [...new Set(places)];
  return all.length === 0 ? "" : ` in ${all.slice(0, 2).join(" and ")}`;
}

/** The fates with the same class. The largest group comes first. */
function causesOf(fates: readonly Fate[]): LostCause[] {
  return [...groupBy(fates, (fate) => fate.class).values()]
    .toSorted((a, b) => b.length - a.length)
    .flatMap((all) => {
      const [{ class: name, because, evidence }] = all as [Fate];
      return [{ class: name, jobs: all.map(({ job }) => job), count: all.length, because, evidence }];
    });
}

/** Only a lock that lasts longer than this blocks a job. For a shorter lock, the run waits or skips an hour. */
const HOUR_NS = 3_600e9;

const wasRefused = ({ key, grant }: SeenHold, events: readonly HistoryEvent[]): boolean =>
  events.some(
    ({ op, phase, atNs, ...event }) => op === "acquire" && phase === "fail" && event.key === key && atNs > grant.atNs,
  );

interface Unfinished {
  missing: number;
  names: readonly string[];
  holds: readonly SeenHold[];
  fates: readonly Fate[];
  /** The keys in which Redis still has work. */
  left: readonly string[];
  /** The jobs that are still open in Redis, each with its place. */
  open: ReadonlyMap<string, string>;
}

/** Jobs that are still in Redis, and that no copy will ever do. */
function stuckJobs(
  { missing, names, holds, fates, left, open }: Unfinished,
  events: readonly HistoryEvent[],
  calmEvents: readonly HistoryEvent[] = [],
): LostCause[] {
  const endNs = events.at(-1)?.atNs ?? 0;
  const locked = names.flatMap((job) => {
    const hold = holds.findLast(({ key }) => partsOf(key).includes(job));
    const end = hold && endOf(hold, events);
    const isForEver = hold?.leaseEndNs === Number.POSITIVE_INFINITY;
    // A key with a TTL may be only a marker. It blocks the job only if a later acquire was refused.
    const isLong =
      hold && !hold.release && hold.leaseEndNs - endNs > HOUR_NS && (isForEver || wasRefused(hold, events));
    return isLong && (end || fates.some((fate) => fate.job === job && fate.end === "forgotten"))
      ? [{ job, hold, end }]
      : [];
  });
  const [first] = locked;
  if (first) {
    const { hold, end } = first;
    const isForEver = hold.leaseEndNs === Number.POSITIVE_INFINITY;
    const lateReply = fates.find((fate) => fate.job === first.job)?.lateReply;
    const what = end
      ? `${howEnded(end)} while it had the lock ${hold.key}`
      : `worker ${hold.worker} got the lock ${hold.key}, but ${lateReply ?? "did not do the job"}`;
    const lasts = isForEver
      ? "This lock has no TTL, so no copy can ever get it again."
      : `No copy does the job before this lock ends, ${Math.round((hold.leaseEndNs - hold.grant.atNs) / HOUR_NS)} h after it was acquired.`;
    return [
      {
        class: isForEver ? "locked for ever" : "locked for long",
        count: locked.length,
        jobs: locked.map(({ job }) => job),
        because: `${capital(what)}. ${lasts}`,
        evidence: [hold.grant, ...(end ? [end] : [])],
      },
    ];
  }
  const forgotten = fates.filter((fate) => fate.end === "forgotten" && !open.has(fate.job));
  const ends = events.filter(({ op, outcome }) => op === "worker" && outcome === "killed");
  // The queue redelivered all jobs of the killed copies. So the forgotten jobs do not just wait for a long timeout.
  if (missing > 0 && forgotten.length === missing && ends.length > 0) return causesOf(forgotten);
  const queue = left.flatMap((key) => /^bq:(.+):active$/.exec(key)?.[1] ?? [])[0];
  const areAllOf = left.every((key) => key === `bq:${queue}:active` || key === `bq:${queue}:stalling`);
  if (queue === undefined || !areAllOf || missing === 0) return [];
  // Bee-Queue checks for stalled jobs once when a worker starts. A second check shows a call of checkStalledJobs.
  const looks = [...calmEvents, ...events].filter(
    ({ op, key }) => op === "acquire" && key === `bq:${queue}:stallBlock`,
  );
  const calls = [...groupBy(looks, (event) => `${event.round} ${copyOf(event)}`).values()];
  if (calls.some(({ length }) => length > 1)) return [];
  const them = missing === 1 ? "it" : "them";
  return [
    {
      class: "nobody looks",
      count: missing,
      jobs: names,
      because: `A worker that ended left ${them} in bq:${queue}:active, and nobody looks for stalled jobs: no copy calls checkStalledJobs().`,
      evidence: ends.slice(0, 3),
    },
  ];
}

interface Expected {
  expected: number | null;
  missing: number;
  names: readonly string[];
  surplus?: number;
}

/**
 * Finds which jobs should have had an effect. Jobs that were added one by one are known by their numbers. A command
 * adds the same jobs in both rounds. If the names of the effects do not match the jobs, the effects are only counted.
 * This requires that each job had one effect in the calm round.
 */
function expectedJobs({ work }: AppPlan, calm: ArmRound | undefined, judged: ArmRound): Expected {
  const named = (events: readonly HistoryEvent[], op: "arrive" | "effect" | "trace") =>
    new Set(events.filter((event) => event.op === op).flatMap(({ job }) => job ?? []));
  const isRepeated = work.from === "command" && calm !== judged;
  const known = isRepeated ? named(calm?.events ?? [], "effect") : named(judged.events, "arrive");
  /** A request to `/letters/7` is the effect of the job 7. */
  const nameOf = (effect: string) => {
    const words = known.has(effect) ? [effect] : wordsOf(effect).filter((word) => known.has(word));
    return words.length === 1 ? (words[0] as string) : effect;
  };
  const seen = new Set([...named(judged.events, "effect")].map(nameOf));
  const unknown = { expected: null, missing: 0, names: [] };
  if (known.size === 0) return unknown;
  const names = [...known].filter((job) => !seen.has(job));
  const isSameNames = 2 * (known.size - names.length) >= seen.size;
  if (isSameNames) return { expected: known.size, missing: names.length, names };
  const calmEvents = calm === undefined || calm === judged ? [] : calm.events;
  const hasOneEach = isRepeated || named(calmEvents, "arrive").size === named(calmEvents, "effect").size;
  if (!hasOneEach || calmEvents.length === 0) return unknown;
  const missing = known.size - seen.size;
  // The jobs have new names in each round. The names of the missing jobs are in the commands of the copies.
  const got = [...named(judged.events, "trace")].filter((job) => !seen.has(job));
  return {
    expected: known.size,
    missing: Math.max(0, missing),
    surplus: Math.max(0, -missing),
    names: got.length <= missing ? got : [],
  };
}

/** How many jobs were finished without an effect: for each copy, its releases of job locks minus its effects. */
function finishedInSilence(holds: readonly SeenHold[], events: readonly HistoryEvent[]): number {
  const finished = groupBy(
    holds.filter(({ worker, release }) => release?.worker === worker),
    copyOf,
  );
  const effects = groupBy(effectsOf(events), copyOf);
  return [...finished].reduce(
    (sum, [copy, { length }]) => sum + Math.max(0, length - (effects.get(copy)?.length ?? 0)),
    0,
  );
}

const SHOWN_NAMES = 5;

export function whichJobs(count: number, names: readonly string[]): string {
  const jobs = count === 1 ? "job" : "jobs";
  const shown = names.slice(0, SHOWN_NAMES);
  if (shown.length === 0) return `${count} ${jobs}`;
  return `${jobs} ${shown.join(", ")}${count > shown.length ? ` and ${count - shown.length} more` : ""}`;
}

const listOf = (list: unknown): string[] => (Array.isArray(list) ? list.map(String) : []);
const namesIn = (list: unknown): string => listOf(list).join(", ");

export function lostFindings({ lost, which, givenUp, causes, doubtful }: Missing, { events }: ArmRound): Finding[] {
  const findings = causes.map(({ class: name, jobs, count, because, ...cause }): Finding => {
    const message = `${capital(whichJobs(count, jobs))} ${count === 1 ? "was" : "were"} never done. ${because}`;
    const evidence = cause.evidence.toSorted((a, b) => a.atNs - b.atNs);
    return { check: "lost work", class: name, arm: "app", count, message, evidence };
  });
  const others = lost - causes.reduce((sum, { count }) => sum + count, 0);
  if (others > 0) {
    const deaths = events.filter(({ op, outcome }) => op === "worker" && outcome === "killed");
    const [were, wait] = others === 1 ? ["was", "waits"] : ["were", "wait"];
    const unseen = "The commands of the copies do not show what became of";
    findings.push({
      check: "lost work",
      class: "never done",
      arm: "app",
      count: others,
      message: `${capital(causes.length === 0 ? which : whichJobs(others, []))} ${were} never done, and ${wait} in no queue any more. ${unseen} ${others === 1 ? "it" : "them"}.`,
      evidence: deaths.slice(0, 3),
    });
  }
  const [first, ...rest] = findings;
  if (!first) return findings;
  const given = givenUp === "" ? "" : ` Jobs that the queue has given up are in ${givenUp}.`;
  const unsure =
    doubtful.length === 0
      ? ""
      : ` No effect was seen of ${whichJobs(doubtful.length, doubtful)} either, but the copy was ended, and may not have told of it.`;
  return [{ ...first, message: `${first.message}${given}${unsure}` }, ...rest];
}
