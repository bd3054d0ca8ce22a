import { ERRORS } from "../../postgres/errors.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";

const MAY_WAIT_FOR_LOCK = /^(INSERT|UPDATE|DELETE|MERGE|SELECT|WITH|CALL|DO|LOCK|BEGIN|COMMIT)\b/;

/**
 * If PostgreSQL reported a deadlock, names the statement that it aborted and the one that was waiting at the same time.
 */
export function describeDeadlock(entries: readonly RecordedTimelineEntry[]): string | undefined {
  const abortedAt = entries.findIndex(({ reply }) => reply?.startsWith(ERRORS.deadlock.code));
  const aborted = entries[abortedAt];
  if (!aborted) return undefined;
  // Identify the other deadlocked statement by its long wait. It may not be pending any more, because its reply can
  // arrive just before the error.
  const waits = listStatementWaits(entries.slice(0, abortedAt), aborted.atMs);
  const own = waits.findLast(({ command }) => command.text === aborted.text && command.process === aborted.process);
  const overlapMs = ({ command, endMs }: StatementWait) => endMs - Math.max(command.atMs, own?.command.atMs ?? 0);
  const [other] = waits
    .filter((wait) => wait !== own && overlapMs(wait) > 0)
    .sort((a, b) => overlapMs(b) - overlapMs(a));
  const rival = other ? `\`${other.command.text}\`` : "another statement";
  return `Deadlock: \`${aborted.text}\` and ${rival} waited for each other, and PostgreSQL aborted the first.`;
}

interface StatementWait {
  command: RecordedTimelineEntry;
  endMs: number;
}

/** Pairs each statement with the time of its reply, or with `nowMs` if it has none yet. */
function listStatementWaits(entries: readonly RecordedTimelineEntry[], nowMs: number): StatementWait[] {
  const waits: StatementWait[] = [];
  const unanswered: StatementWait[] = [];
  for (const entry of entries.filter(({ text }) => MAY_WAIT_FOR_LOCK.test(text))) {
    if (entry.kind === "command") unanswered.push({ command: entry, endMs: nowMs });
    if (entry.kind !== "reply") continue;
    const index = unanswered.findLastIndex(({ command }) => command.text === entry.text);
    if (index >= 0) waits.push(...unanswered.splice(index, 1).map(({ command }) => ({ command, endMs: entry.atMs })));
  }
  return [...waits, ...unanswered];
}
