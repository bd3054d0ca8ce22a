import { groupBy } from "../../core/collections.ts";
import { type AppEvent, type CommandEvent, type EffectEvent, listEffects } from "../../program/record/events.ts";
import { commandsByJob } from "./locks.ts";

/** A request by which a worker changed Redis or a table. */
export interface Write {
  worker: number;
  atNs: number;
  kind: string;
  keys: readonly string[];
}

/** A kind of request that most jobs send before their effect, such as an acknowledgement or a mark that the job is done. */
export interface EarlyWrite {
  kind: string;
  /** How long before the effect it usually comes, in ms. */
  leadMs: number;
}

const MAX_JOBS = 100;

/** The writes of a baseline that come between the start of a job and its effect, the earliest first. */
export function earlyWritesIn(
  events: readonly AppEvent[],
  writes: readonly Write[],
  taken: readonly { effect: EffectEvent; take: CommandEvent }[],
): EarlyWrite[] {
  const named = groupBy([...commandsByJob(events).values()].flat(), (one) => `${one.atNs} ${one.detail.kindOfRequest}`);
  // A worker may have several jobs at once.
  const isOfAnother = ({ atNs, kind }: Write, { job }: EffectEvent) =>
    named.get(`${atNs} ${kind}`)?.every((one) => one.job !== job);
  // If no command shows which job it is about, a job begins after the last one of its worker.
  const jobs =
    taken.length > 0
      ? taken.map(({ effect, take }) => ({ effect, worker: take.worker, sinceNs: take.atNs }))
      : [...groupBy(listEffects(events).slice(0, MAX_JOBS), ({ worker }) => `${worker}`).values()].flatMap((own) =>
          own.map((effect, index) => ({ effect, worker: effect.worker, sinceNs: own[index - 1]?.atNs ?? 0 })),
        );
  const early = jobs.flatMap(({ effect, worker, sinceNs }) => {
    const own = writes.filter(
      (one) => one.worker === worker && one.atNs >= sinceNs && one.atNs < effect.atNs && !isOfAnother(one, effect),
    );
    return [...new Map(own.map(({ kind, atNs }) => [kind, (effect.atNs - atNs) / 1e6]))];
  });
  return [...groupBy(early, ([kind]) => kind)]
    .filter(([, { length }]) => length > 1 && 2 * length >= jobs.length)
    .map(([kind, all]) => ({ kind, leadMs: all.map(([, ms]) => ms).sort((a, b) => a - b)[all.length >> 1] ?? 0 }))
    .sort((a, b) => b.leadMs - a.leadMs);
}
