import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { withoutIds } from "../scene/timeline.ts";

/** As many rows as a reader takes in at a glance. */
const MOST_ROWS = 16;
/** A reply that comes within this time stands with its command. */
const PROMPT_MS = 20;

/** Puts each prompt reply into the entry of its command. */
export function withReplies(entries: readonly TimelineEntry[]): TimelineEntry[] {
  const joined: TimelineEntry[] = [];
  for (const entry of entries) {
    const command = entry.kind === "reply" ? commandOf(entry, joined) : undefined;
    if (command) command.reply = entry.reply;
    else joined.push({ ...entry });
  }
  return joined;
}

function commandOf(
  { atMs, process, text }: TimelineEntry,
  before: readonly TimelineEntry[],
): TimelineEntry | undefined {
  let found: TimelineEntry | undefined;
  for (let index = before.length - 1; index >= 0 && atMs - before[index]!.atMs <= PROMPT_MS; index--) {
    const one = before[index]!;
    if (one.kind === "command" && one.process === process && one.text === text && one.reply === undefined) found = one;
  }
  return found;
}

const WEIGHT: Record<TimelineEntry["kind"], number> = {
  violation: 100,
  fault: 100,
  life: 3,
  output: 2,
  reply: 1,
  command: 0,
};

/** The entries that explain most: the faults, what is near them and near the violation, and what is not mere polling. */
export function excerptOf(entries: readonly TimelineEntry[]): TimelineEntry[] {
  const sortOf = ({ kind, text, reply = "" }: TimelineEntry) =>
    withoutIds(`${kind}:${text}:${reply}`.replaceAll(" ", ":"));
  const counts = new Map<string, number>();
  for (const entry of entries) counts.set(sortOf(entry), (counts.get(sortOf(entry)) ?? 0) + 1);
  const anchors = entries.flatMap(({ kind }, index) => (WEIGHT[kind] >= WEIGHT.life ? [index] : [])).slice(-50);
  const scoreOf = (entry: TimelineEntry, index: number) => {
    const distance = Math.min(...anchors.map((anchor) => Math.abs(anchor - index)));
    return WEIGHT[entry.kind] + 4 / (1 + distance) + 3 / Math.sqrt(counts.get(sortOf(entry))!);
  };
  const shown = entries
    .map((entry, index) => ({ index, score: scoreOf(entry, index) }))
    .sort((a, b) => b.score - a.score || b.index - a.index)
    .slice(0, MOST_ROWS)
    .map(({ index }) => index)
    .sort((a, b) => a - b);
  return shown.map((index, at) => {
    const skipped = index - (shown[at - 1] ?? -1) - 1;
    return skipped > 0 ? { ...entries[index]!, skipped } : entries[index]!;
  });
}
