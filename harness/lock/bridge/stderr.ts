// A thread of a lock in another language can die without ending its process. Only its stderr tells why.
import { blankSecrets } from "../../core/secrets.ts";
import type { Journal } from "../../history/journal.ts";

/** A lock that logs every call must not flood the history. */
const MAX_LINES = 2_000;
const MAX_LINE_LENGTH = 300;

let target: { journal: Journal; linesLeft: number } | undefined;

/** From now on, the stderr of this worker's bridges goes to this journal. */
export function recordStderrIn(journal: Journal): void {
  target = { journal, linesLeft: MAX_LINES };
}

export function reportStderr(line: string): void {
  // Python underlines the code in a traceback, which would take a third of the lines that are shown.
  if (!target || /^[\s^~]*$/.test(line) || target.linesLeft-- <= 0) return;
  const detail = { line: blankSecrets(line).slice(0, MAX_LINE_LENGTH) };
  target.journal.record({ op: "worker", phase: "info", outcome: "stderr", detail });
}
