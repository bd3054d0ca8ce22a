// Records the stderr of a lock in another language. One of its threads can die without ending the process, and only
// stderr shows why.
import { redactSecrets } from "../../core/secrets.ts";
import type { Journal } from "../../history/journal.ts";

/** The most stderr lines to record, so that a lock which logs every call cannot flood the run's history. */
const MAX_LINES = 2_000;
const MAX_LINE_LENGTH = 300;

let target: { journal: Journal; linesLeft: number } | undefined;

/** Starts recording, in this event journal, what a lock in another language writes to stderr. */
export function recordStderrInJournal(journal: Journal): void {
  target = { journal, linesLeft: MAX_LINES };
}

export function reportStderr(line: string): void {
  // Skip blank lines and the `^~~` underlines of Python tracebacks, which would take a third of the lines shown.
  if (!target || /^[\s^~]*$/.test(line) || target.linesLeft-- <= 0) return;
  const detail = { line: redactSecrets(line).slice(0, MAX_LINE_LENGTH) };
  target.journal.record({ op: "worker", phase: "info", outcome: "stderr", detail });
}
