import type { Evidence, Finding } from "../../contracts/check.ts";
import { type CommandDetail, commandText, type HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import { count, duration } from "../../core/words.ts";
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

/** The note on an event that says when the promise ends. */
export function endsAfter(promise: string, ns: number): string {
  return Math.round(ns / 1000) === 0 ? `${promise} ends here` : `${promise} ends ${duration(ns)} after this`;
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

/** A command of the trace as text, with the lock's name for its key: `DEL k1 in a script`. */
export function commandOf({ key, detail }: HistoryEvent): string {
  const { command, args, physicalKey, client } = detail as CommandDetail;
  const named = args.map((arg) => (arg === physicalKey ? (key ?? arg) : arg));
  return `${commandText({ command, args: named, physicalKey: key ?? physicalKey })}${client === "lua" ? " in a script" : ""}`;
}
