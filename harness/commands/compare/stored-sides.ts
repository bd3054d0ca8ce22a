// Finds the stored runs of a comparison, and refuses those that would pass without comparing the change.
import { basename, dirname, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { formatInstant } from "../../../reports/format.ts";
import { UsageError } from "../../core/errors.ts";
import { readFailedStart } from "../../results/failed-start.ts";
import { findStoredResult, type LabelledStoredResult } from "../stored-run.ts";

/**
 * The runs in the order of the arguments. With one argument, the head is the latest run.
 * @throws UsageError if a run is missing, stale, of another kind, or named twice
 */
export function findComparedRuns(
  names: readonly string[],
  place: { cwd: string; out: string },
): LabelledStoredResult[] {
  const all = names.length === 1 ? [...names, "latest"] : names;
  const runs = all.map((name) => findStoredResult(name, place));
  for (const [index, run] of runs.entries()) {
    refuseStale(run, all[index]!, place.cwd);
    for (const earlier of runs.slice(0, index)) refuseMismatch(earlier, run);
  }
  const [base, head] = runs;
  if (base && head && all.length === 2 && all[1] === "latest" && head.result.startedAt < base.result.startedAt)
    throw new UsageError(
      `The latest run, ${head.label}, is older than the base, so it cannot have tested your change. Run the test again, or name the head's folder.`,
      { code: "STALE_RUN" },
    );
  return runs;
}

function refuseMismatch(one: LabelledStoredResult, other: LabelledStoredResult): void {
  if (one.result.kind !== other.result.kind)
    throw new UsageError(
      `A ${one.result.kind} result cannot be compared with a ${other.result.kind} result (${one.label}, ${other.label}).`,
      { code: "NOT_COMPARABLE" },
    );
  if (one.result.id === other.result.id && isDeepStrictEqual(one.result, other.result))
    throw new UsageError(
      `${one.label} and ${other.label} are the same run, so there is nothing to compare. Run the test on the changed code, and check that it starts.`,
      { code: "SAME_RUN" },
    );
}

/** Refuses a run that was chosen as the newest of its folder, if the same command has since failed to start there. */
function refuseStale({ result, path }: LabelledStoredResult, name: string, cwd: string): void {
  const folder = /\.(json|html?)$/i.test(path) ? dirname(path) : path;
  const wasChosen = basename(folder) === result.id && !resolve(cwd, name).includes(result.id);
  const [command = ""] = result.argv;
  const failedAt = wasChosen ? readFailedStart(dirname(folder), command) : undefined;
  if (failedAt === undefined || failedAt <= result.startedAt) return;
  throw new UsageError(
    `${name} is a stale run (${result.id}): a later \`harness ${command}\` ended with an error at ${formatInstant(failedAt)}. Fix that error and run the test again, or name the run's own folder.`,
    { code: "STALE_RUN" },
  );
}
