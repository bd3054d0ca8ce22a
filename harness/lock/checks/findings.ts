import type { Evidence, Finding } from "../../contracts/check.ts";
import { type CommandDetail, commandText, type HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import type { RoundIndex } from "../../history/round-index.ts";

/** One mistake that a check found. All mistakes of one kind together become one finding. */
export interface Case {
  index: RoundIndex;
  class: string;
  /** What happened, as a sentence. */
  message: string;
  /** How bad the case is. The finding shows the case with the greatest weight. In a tie, the first case wins. */
  weight: number;
  evidence(): Evidence[];
}

/** Makes one finding of all cases of a kind, for each lock. It shows the worst case and counts the others. */
export function findingsOf(check: string, cases: readonly Case[], what = "case"): Finding[] {
  const groups = groupBy(cases, ({ index, class: kind }) => `${index.armRound.arm}\n${kind}`);
  return [...groups.values()].map((group) => {
    const shown = greatest(group, ({ weight }) => weight);
    const more = group.length > 1 ? ` ${count(group.length, what)} in all.` : "";
    return {
      check,
      class: shown.class,
      arm: shown.index.armRound.arm,
      count: group.length,
      message: `${shown.message}${more}`,
      evidence: shown.evidence(),
    };
  });
}

/** A duration as text: `1.4 s`, `12.3 ms`, `250 µs`. */
export function duration(ns: number): string {
  const ms = Math.abs(ns) / 1e6;
  if (ms >= 120_000) return `${trimmed(ms / 60_000)} min`;
  if (ms >= 1000) return `${trimmed(ms / 1000)} s`;
  return ms >= 1 ? `${trimmed(ms)} ms` : `${Math.round(ms * 1000)} µs`;
}

/** The note on an event that says when the promise ends. */
export function endsAfter(promise: string, ns: number): string {
  return Math.round(ns / 1000) === 0 ? `${promise} ends here` : `${promise} ends ${duration(ns)} after this`;
}

/** `1 job`, `3 jobs`. */
export function count(n: number, one: string, many = `${one}s`): string {
  return `${n} ${n === 1 ? one : many}`;
}

/** The evidence: events with notes, in the order of time. An event that has two notes appears once, with both. */
export function excerpt(...entries: readonly (readonly [HistoryEvent | undefined, string])[]): Evidence[] {
  const notes = new Map<HistoryEvent, string>();
  for (const [event, note] of entries) {
    if (!event) continue;
    const before = notes.get(event);
    notes.set(event, before ? `${before}; ${note}` : note);
  }
  return [...notes].map(([event, note]) => ({ ...event, note })).sort((a, b) => a.atNs - b.atNs);
}

/** Adds to the evidence when a promise or a hold ended. The event of its grant carries this time. */
export function withEnd(
  evidence: readonly Evidence[],
  grant: HistoryEvent,
  end: "promiseEndsAtNs" | "holdEndsAtNs",
  endNs: number,
): Evidence[] {
  if (!Number.isFinite(endNs)) return [...evidence];
  return evidence.map((event) =>
    event.op === grant.op && event.phase === grant.phase && event.atNs === grant.atNs && event.worker === grant.worker
      ? { ...event, [end]: Math.round(endNs) }
      : event,
  );
}

export function worker(event: { worker: number; incarnation?: number }): string {
  return (event.incarnation ?? 1) > 1
    ? `worker ${event.worker} (process ${event.incarnation})`
    : `worker ${event.worker}`;
}

function trimmed(value: number): string {
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(3)));
}

/** A command of the trace as text, with the lock's name for its key: `DEL k1 in a script`. */
export function commandOf({ key, detail }: HistoryEvent): string {
  const { command, args, physicalKey, client } = detail as CommandDetail;
  const named = args.map((arg) => (arg === physicalKey ? (key ?? arg) : arg));
  return `${commandText({ command, args: named, physicalKey: key ?? physicalKey })}${client === "lua" ? " in a script" : ""}`;
}

/** `a flush`, `an eviction`. */
export function withArticle(noun: string): string {
  return `${/^[aeiou]/i.test(noun) ? "an" : "a"} ${noun}`;
}
