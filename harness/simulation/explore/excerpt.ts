import { exists, hasFlag } from "@ioredis/commands";
import { effectOf } from "../../contracts/command-fault.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { withoutIds } from "../scene/timeline.ts";

/** As many rows as a reader takes in at a glance. */
const MOST_ROWS = 16;
/** A reply that comes within this time stands with its command. */
const PROMPT_MS = 20;
/** So many entries of a process after its fault, or after the end of that fault, show how it reacts. */
const REACTION_ROWS = 4;

const HTTP_REQUEST = /^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE) [\w.:-]+\/\S*$/;
const BLOCKING = /^(B[LRZ]\w*(POP|MOVE)\w*|XREAD\w*|WAIT\w*) /;
/** These can change something, though Redis gives them no `write` flag or does not know them. */
const OTHER_WRITES = /^(exec|eval|fcall|s?publish|post|put|patch|delete|insert|update|merge|commit|rollback)$/;
/** The text of a command lacks some of its arguments: see `shownCommand`. */
const ABRIDGED = /…|\(\d+ bytes\)|^EVAL ("[^"]*"|\w+)$|^(?!EVAL )(\S+ ){7}/;

function isWrite({ kind, text }: TimelineEntry): boolean {
  const name = text.split(" ", 1)[0]!.toLowerCase();
  return kind === "command" && (OTHER_WRITES.test(name) || (exists(name) && hasFlag(name, "write")));
}

/** Whether this is the command at which `lose-reply` struck. */
function hasLostReply(entries: readonly TimelineEntry[], index: number): boolean {
  const [fault, command] = [entries[index - 1], entries[index]!];
  if (fault?.kind !== "fault" || command.kind !== "command" || fault.process !== command.process) return false;
  return fault.text.endsWith(effectOf({ name: "lose-reply" }));
}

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
    if (found && one.process === process && hasLostReply(before, index)) break;
    if (one.kind === "command" && one.process === process && one.text === text && one.reply === undefined) found = one;
  }
  // What has happened since such a request may have caused its reply.
  const waits = HTTP_REQUEST.test(text) || BLOCKING.test(text);
  return waits && found !== before.at(-1) ? undefined : found;
}

/** Marks each command that repeats one whose reply was lost. @param entries with their replies */
export function withResends(entries: readonly TimelineEntry[]): TimelineEntry[] {
  const resends = new Set(entries.map((_, index) => hasLostReply(entries, index) && resendOf(entries, index)));
  return entries.map((entry) => (resends.has(entry) ? { ...entry, isSentAgain: true } : entry));
}

/** The same command, if the process sends it before any new work. An `EXEC` is the same if its whole transaction is. */
function resendOf(entries: readonly TimelineEntry[], lostAt: number): TimelineEntry | undefined {
  const { process, text } = entries[lostAt]!;
  const isOwn = (one: TimelineEntry) => one.kind === "command" && one.process === process;
  const before = entries.slice(0, lostAt + 1).filter(isOwn);
  const lost = before.slice(text === "EXEC" ? before.findLastIndex((one) => one.text === "MULTI") : -1);
  if (lost.some((one) => ABRIDGED.test(one.text) || HTTP_REQUEST.test(one.text))) return undefined;
  // A client sends again all that was unanswered, which may begin before the lost command.
  const unanswered = before.slice(before.findLastIndex(({ reply }) => reply !== undefined) + 1);
  const repeatable = new Set([...unanswered, ...lost].map((one) => one.text));
  const since: TimelineEntry[] = [];
  for (const one of entries.slice(lostAt + 1)) {
    if (one.kind === "life" && one.process === process) break;
    if (one.kind === "command" && (isOwn(one) ? !repeatable.has(one.text) : HTTP_REQUEST.test(one.text))) break;
    if (!isOwn(one)) continue;
    since.push(one);
    if (lost.every((original, at) => since.at(at - lost.length)?.text === original.text)) return one;
  }
  return undefined;
}

const WEIGHT: Record<TimelineEntry["kind"], number> = {
  violation: 100,
  fault: 100,
  life: 7,
  output: 3,
  reply: 1,
  command: 1.5,
};

/** The entries next to a fault or the violation, and the first ones of a process after its fault. */
function decisiveOf(entries: readonly TimelineEntry[]): Set<TimelineEntry | undefined> {
  const decisive = new Set<TimelineEntry | undefined>();
  const rowsLeft = new Map<string, number>();
  for (const [index, entry] of entries.entries()) {
    const { kind, process } = entry;
    const left = rowsLeft.get(process);
    if (kind === "fault" || kind === "violation") decisive.add(entries[index - 1]);
    // One more, for the command at which the fault strikes.
    if (kind === "fault") rowsLeft.set(process, REACTION_ROWS + 1);
    else if (kind === "life" && left !== undefined) rowsLeft.set(process, REACTION_ROWS);
    else if (left) {
      decisive.add(entry);
      rowsLeft.set(process, left - 1);
    }
  }
  return decisive;
}

/**
 * The entries that explain most: the faults and the violation, how a process reacts to its fault, and writes before reads.
 * Among the rest, what is near the former and what is not mere polling.
 */
export function excerptOf(entries: readonly TimelineEntry[]): TimelineEntry[] {
  const sortOf = ({ kind, text, reply = "" }: TimelineEntry) =>
    withoutIds(`${kind}:${text}:${reply}`.replaceAll(" ", ":"));
  const counts = new Map<string, number>();
  for (const entry of entries) counts.set(sortOf(entry), (counts.get(sortOf(entry)) ?? 0) + 1);
  const anchors = entries.flatMap(({ kind }, index) => (WEIGHT[kind] >= WEIGHT.life ? [index] : [])).slice(-50);
  const decisive = decisiveOf(entries);
  const scoreOf = (entry: TimelineEntry, index: number) => {
    const distance = Math.min(...anchors.map((anchor) => Math.abs(anchor - index)));
    const rarity = 1 / Math.sqrt(counts.get(sortOf(entry))!);
    const isRead = entry.kind === "command" && !isWrite(entry);
    const weight = entry.isSentAgain ? WEIGHT.fault : isRead ? 0 : WEIGHT[entry.kind];
    return weight + (decisive.has(entry) ? 4 : 0) + 4 / (1 + distance) + (isRead ? 1.5 : 3) * rarity;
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
