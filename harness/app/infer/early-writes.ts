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
export interface EarlyWrite {
  kind: string;
  /** If a job sends this kind several times: the words that tell this write from the others, such as the state `render`. */
  stage?: readonly string[];
  /** The number of that stage, from 1. Reports show no words, which may be secret. */
  nth?: number;
  /** How long before the effect it usually comes, in ms. */
  leadMs: number;
}

/** A write, and how long before its job's effect it happened. */
interface Led {
  write: Write;
  leadMs: number;
}

const MAX_JOBS = 100;
const READ_CHARACTERS = 1_000;

/** The words of a request that may name a stage of its job. A time or a long number would not come again in a later round. */
export function listStageWords(request: Request): string[] {
  const commands = [request, ...(isStatement(request) ? request.parts : [])].flatMap((one) => one.commands);
  const texts = commands
    .flatMap(({ keys, values }) => [...keys, ...values])
    .map((text) => text.slice(0, READ_CHARACTERS));
  const words = wordsOf(
    texts
      .join(" ")
      .slice(0, 2 * READ_CHARACTERS)
      .replace(/\d+([:.]\d+)+/g, ""),
  );
  return [...new Set(words.filter((word) => /^\D*\d{0,3}$/.test(word) && word !== ""))];
}

export const isEarlyWrite = (request: Request, { kind, stage = [] }: EarlyWrite): boolean =>
  kindOf(request) === kind && stage.every((word) => listStageWords(request).includes(word));

export const nameWrite = ({ kind, nth }: EarlyWrite): string => (nth ? `${kind} (stage ${nth})` : kind);

/** The writes of a baseline that come between the start of a job and its effect, the earliest first. */
export function earlyWritesIn(
  events: readonly AppEvent[],
  writes: readonly Write[],
  taken: readonly { effect: EffectEvent; take: CommandEvent }[],
): EarlyWrite[] {
  const named = groupBy([...commandsByJob(events).values()].flat(), (one) => `${one.atNs} ${one.detail.kindOfRequest}`);
  // A worker may have several jobs concurrently.
  const belongsToOtherJob = ({ atNs, kind }: Write, { job }: EffectEvent) =>
    named.get(`${atNs} ${kind}`)?.every((one) => one.job !== job);
  // If no command names its job, assume that a job starts at its worker's previous effect.
  const jobs =
    taken.length > 0
      ? taken.map(({ effect, take }) => ({ effect, worker: take.worker, sinceNs: take.atNs }))
      : [...groupBy(listEffects(events).slice(0, MAX_JOBS), ({ worker }) => `${worker}`).values()].flatMap((own) =>
          own.map((effect, index) => ({ effect, worker: effect.worker, sinceNs: own[index - 1]?.atNs ?? 0 })),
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
    .flatMap(([kind, all]): EarlyWrite[] => {
      const byJob = all.map(([, own]) => own);
      const stages = findStages(byJob, isUsual);
      if (stages.length > 1) return stages.map((stage, index) => ({ kind, ...stage, nth: index + 1 }));
      return [{ kind, leadMs: findUsualLeadMs(byJob.map((own) => own.at(-1)!)) }];
    })
    .sort((a, b) => b.leadMs - a.leadMs);
}

const findUsualLeadMs = (all: readonly Led[]): number =>
  all.map(({ leadMs }) => leadMs).sort((a, b) => a - b)[all.length >> 1] ?? 0;

/**
 * Tells the writes of one kind apart by the words that differ within a job, and come again in most jobs. Counting the writes would
 * fail for a worker that has several jobs concurrently.
 */
function findStages(
  byJob: readonly Led[][],
  isUsual: (times: number) => boolean,
): Pick<EarlyWrite, "stage" | "leadMs">[] {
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
    .map((same) => ({ stage: same[0]!.stage, leadMs: findUsualLeadMs(same) }))
    .sort((a, b) => b.leadMs - a.leadMs);
}
