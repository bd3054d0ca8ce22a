// A test that cannot start leaves no run, so `latest` still names an earlier one. A marker in the results folder
// records the attempt, so that `harness compare` does not take that earlier run for the code that just failed.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { tryOr } from "../core/try-or.ts";

const markerPath = (out: string, command: string): string => join(out, `.${command}-did-not-start`);

/**
 * Records when a command began that has ended with an error, so that a run which it stored is newer than its marker.
 * A folder without runs needs no marker, and stays untouched.
 */
export function markFailedStart(out: string, command: string, startedAt: Date): void {
  if (!existsSync(join(out, "latest"))) return;
  // A folder that cannot be written to must not replace the command's own error.
  tryOr(() => writeFileSync(markerPath(out, command), startedAt.toISOString()), undefined);
}

/** When the last failed attempt of this command began, as an ISO time. Undefined if it never did. */
export const readFailedStart = (out: string, command: string): string | undefined =>
  tryOr(() => readFileSync(markerPath(out, command), "utf8"), undefined);
