import { effectOf } from "../contracts/command-fault.ts";
import type { RecordedTimelineEntry } from "./timeline.ts";

/** A reply within this time is shown on the same timeline row as its command. */
const PROMPT_MS = 20;

export const HTTP_REQUEST = /^(GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE) [\w.:-]+\/\S*$/;
export const BLOCKING_REDIS_COMMAND = /^(B[LRZ]\w*(POP|MOVE)\w*|XREAD\w*|WAIT\w*) /;
/** Matches a command whose arguments were abbreviated for display by `abbreviateRedisCommand`. */
const ABRIDGED = /…|\(\d+ bytes\)|^EVAL ("[^"]*"|\w+)$|^(?!EVAL )(\S+ ){7}/;

const hasLostReply = ({ fault }: RecordedTimelineEntry): boolean => fault === effectOf({ name: "reset-after-apply" });

/** Merges each command's timeline entry with its fault and its immediate reply, and marks resent commands. */
export const mergeRelatedTimelineEntries = (entries: readonly RecordedTimelineEntry[]): RecordedTimelineEntry[] =>
  withResends(withReplies(withFaults(entries)));

/**
 * Drops a fault's own timeline entry if the entry of the command that it hit already shows it. A process can react to a
 * signal before its command arrives, so the command is moved ahead of that reaction, but never past another command or
 * another process's entry.
 */
function withFaults(entries: readonly RecordedTimelineEntry[]): RecordedTimelineEntry[] {
  const joined: RecordedTimelineEntry[] = [];
  let injected: { fault: RecordedTimelineEntry; index: number } | undefined;
  for (const entry of entries) {
    if (entry.isWithCommand) {
      injected = { fault: entry, index: joined.length };
      continue;
    }
    if (entry.process !== injected?.fault.process || entry.atMs !== injected.fault.atMs) injected = undefined;
    if (injected && entry.fault !== undefined) joined.splice(injected.index, 0, entry);
    else joined.push(entry);
    if (entry.kind !== "life" && entry.kind !== "output") injected = undefined;
  }
  return joined;
}

/** Merges each reply that arrived without delay into its command's timeline entry, so that both share one row. */
function withReplies(entries: readonly RecordedTimelineEntry[]): RecordedTimelineEntry[] {
  const joined: RecordedTimelineEntry[] = [];
  for (const entry of entries) {
    const command = entry.kind === "reply" ? commandOf(entry, joined) : undefined;
    if (command) command.reply = entry.reply;
    else joined.push({ ...entry });
  }
  return joined;
}

function commandOf(
  { atMs, process, text }: RecordedTimelineEntry,
  before: readonly RecordedTimelineEntry[],
): RecordedTimelineEntry | undefined {
  let found: RecordedTimelineEntry | undefined;
  for (let index = before.length - 1; index >= 0 && atMs - before[index]!.atMs <= PROMPT_MS; index--) {
    const one = before[index]!;
    if (found && one.process === process && hasLostReply(one)) break;
    if (one.kind === "command" && one.process === process && one.text === text && one.reply === undefined) found = one;
  }
  // Keep the reply to a blocking or HTTP request separate if other events came in between, since they may have caused
  // it.
  const waits = HTTP_REQUEST.test(text) || BLOCKING_REDIS_COMMAND.test(text);
  return waits && found !== before.at(-1) ? undefined : found;
}

/**
 * Marks the commands that a client resent after a lost reply.
 * @param entries timeline entries whose replies have already been merged in
 */
function withResends(entries: readonly RecordedTimelineEntry[]): RecordedTimelineEntry[] {
  const resends = new Set(entries.map((entry, index) => hasLostReply(entry) && resendOf(entries, index)));
  return entries.map((entry) => (resends.has(entry) ? { ...entry, isSentAgain: true } : entry));
}

/**
 * Finds the resend of a command whose reply was lost, if it precedes any new work. An `EXEC` matches only if its whole
 * transaction does.
 */
function resendOf(entries: readonly RecordedTimelineEntry[], lostAt: number): RecordedTimelineEntry | undefined {
  const { process, text } = entries[lostAt]!;
  const isOwn = (one: RecordedTimelineEntry) => one.kind === "command" && one.process === process;
  const before = entries.slice(0, lostAt + 1).filter(isOwn);
  const lost = before.slice(text === "EXEC" ? before.findLastIndex((one) => one.text === "MULTI") : -1);
  if (lost.some((one) => ABRIDGED.test(one.text) || HTTP_REQUEST.test(one.text))) return undefined;
  // After reconnecting, a client resends all unanswered commands, which may include some before the lost one.
  const unanswered = before.slice(before.findLastIndex(({ reply }) => reply !== undefined) + 1);
  const repeatable = new Set([...unanswered, ...lost].map((one) => one.text));
  const since: RecordedTimelineEntry[] = [];
  for (const one of entries.slice(lostAt + 1)) {
    if (one.kind === "life" && one.process === process) break;
    if (one.kind === "command" && (isOwn(one) ? !repeatable.has(one.text) : HTTP_REQUEST.test(one.text))) break;
    if (!isOwn(one)) continue;
    since.push(one);
    if (lost.every((original, at) => since.at(at - lost.length)?.text === original.text)) return one;
  }
  return undefined;
}
