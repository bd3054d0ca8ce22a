import { groupBy } from "../../core/collections.ts";
import { type AppEvent, type CommandEvent, type EffectEvent, listEffects } from "../../program/record/events.ts";
import { kindOf, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { commandsByJob } from "./locks.ts";

/** A request by which a worker changed Redis or a table. */
export interface Write {
  worker: number;
  atNs: number;
  kind: string;
  keys: readonly string[];
  words: readonly string[];
}

/** A kind of request that most jobs send before their effect, such as an acknowledgement or a mark that the job is done. */
export interface PreEffectWrite {
  kind: string;
  /** If a job sends this kind of write several times, the argument values that identify this one, such as the state `render`. */
  stage?: readonly string[];
  /** The position among the job's writes of this kind, from 1. Reports show it instead of the argument values, which may be secret. */
  nth?: number;
  /** The median time from this write to the job's effect. */
  leadMs: number;
}

interface TimedWrite {
  write: Write;
  leadMs: number;
}

const MAX_SAMPLED_JOBS = 100;
const MAX_SCANNED_CHARACTERS = 1_000;

/** Lists a request's argument words that may name a job state, such as `render`. Timestamps and long numbers are dropped, because they never recur. */
export function listArgumentWords(request: Request): string[] {
  const commands = [request, ...(isStatement(request) ? request.parts : [])].flatMap((one) => one.commands);
  const texts = commands
    .flatMap(({ keys, values }) => [...keys, ...values])
    .map((text) => text.slice(0, MAX_SCANNED_CHARACTERS));
  const words = wordsOf(
    texts
      .join(" ")
      .slice(0, 2 * MAX_SCANNED_CHARACTERS)
      .replace(/\d+([:.]\d+)+/g, ""),
  );
  return [...new Set(words.filter((word) => /^\D*\d{0,3}$/.test(word) && word !== ""))];
}

export const matchesWrite = (request: Request, { kind, stage = [] }: PreEffectWrite): boolean =>
  kindOf(request) === kind && stage.every((word) => listArgumentWords(request).includes(word));

export const nameWrite = ({ kind, nth }: PreEffectWrite): string => (nth ? `${kind} (stage ${nth})` : kind);

/** The writes of a baseline that come between the start of a job and its effect, the earliest first. */
export function findPreEffectWrites(
  events: readonly AppEvent[],
  writes: readonly Write[],
  taken: readonly { effect: EffectEvent; take: CommandEvent }[],
): PreEffectWrite[] {
  const named = groupBy([...commandsByJob(events).values()].flat(), (one) => `${one.atNs} ${one.detail.kindOfRequest}`);
  // Recognise the writes of other jobs, because a worker may run several jobs concurrently.
  const belongsToOtherJob = ({ atNs, kind }: Write, { job }: EffectEvent) =>
    named.get(`${atNs} ${kind}`)?.every((one) => one.job !== job);
  // If no command names its job, assume that a job starts at its worker's previous effect.
  const jobs =
    taken.length > 0
      ? taken.map(({ effect, take }) => ({ effect, worker: take.worker, sinceNs: take.atNs }))
      : [...groupBy(listEffects(events).slice(0, MAX_SAMPLED_JOBS), ({ worker }) => `${worker}`).values()].flatMap(
          (own) => own.map((effect, index) => ({ effect, worker: effect.worker, sinceNs: own[index - 1]?.atNs ?? 0 })),
        );
  const early = jobs.flatMap(({ effect, worker, sinceNs }) => {
    const own = writes.filter(
      (one) =>
        one.worker === worker && one.atNs >= sinceNs && one.atNs < effect.atNs && !belongsToOtherJob(one, effect),
    );
    const led = own.map((write) => ({ write, leadMs: (effect.atNs - write.atNs) / 1e6 }));
    return [...groupBy(led, ({ write }) => write.kind)];
  });
  const isUsual = (times: number) => times > 1 && 2 * times >= jobs.length;
  return [...groupBy(early, ([kind]) => kind)]
    .filter(([, { length }]) => isUsual(length))
    .flatMap(([kind, all]): PreEffectWrite[] => {
      const byJob = all.map(([, own]) => own);
      const stages = splitIntoJobStages(byJob, isUsual);
      if (stages.length > 1) return stages.map((stage, index) => ({ kind, ...stage, nth: index + 1 }));
      return [{ kind, leadMs: medianMsBeforeEffect(byJob.map((own) => own.at(-1)!)) }];
    })
    .sort((a, b) => b.leadMs - a.leadMs);
}

const medianMsBeforeEffect = (all: readonly TimedWrite[]): number =>
  all.map(({ leadMs }) => leadMs).sort((a, b) => a - b)[all.length >> 1] ?? 0;

/**
 * Splits a job's repeated writes into stages, by argument words that vary within a job but recur across jobs. Numbering the writes would fail
 * for workers with concurrent jobs.
 */
function splitIntoJobStages(
  byJob: readonly TimedWrite[][],
  isUsual: (times: number) => boolean,
): Pick<PreEffectWrite, "stage" | "leadMs">[] {
  const uses = groupBy(
    byJob.flatMap((own) => [...new Set(own.flatMap(({ write }) => write.words))]),
    (word) => word,
  );
  const staged = byJob.flatMap((own) => {
    const tells = (word: string) =>
      isUsual(uses.get(word)?.length ?? 0) && own.some(({ write }) => !write.words.includes(word));
    const all = own.map((one) => ({ ...one, stage: one.write.words.filter(tells) }));
    return [...new Map(all.map((one) => [one.stage.join(), one])).values()];
  });
  return [...groupBy(staged, ({ stage }) => stage.join()).values()]
    .filter((same) => isUsual(new Set(same.map(({ write }) => write)).size))
    .map((same) => ({ stage: same[0]!.stage, leadMs: medianMsBeforeEffect(same) }))
    .sort((a, b) => b.leadMs - a.leadMs);
}
