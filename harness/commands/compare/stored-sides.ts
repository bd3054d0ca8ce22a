// Finds the stored runs of a comparison, and refuses those that would pass without comparing the change.
import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { formatInstant } from "../../../reports/format.ts";
import { UsageError } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { readFailedStart } from "../../results/failed-start.ts";
import { findStoredResult, type LabelledStoredResult } from "../stored-run.ts";

/**
 * The runs to compare, with the head last. With one argument, the head is the latest run. With three or more, it is the
 * newest.
 * @throws UsageError if a run is missing, stale or of another kind, or if base and head are the same run
 */
export function findComparedRuns(
  names: readonly string[],
  place: { cwd: string; out: string },
): { runs: LabelledStoredResult[]; skipped: string[] } {
  const isHistory = names.length > 2;
  const all = isHistory
    ? names.filter((name) => !isInComparisonFolder(name, place.cwd))
    : [names[0]!, names[1] ?? "latest"];
  const skipped: string[] = [];
  const found = all.flatMap((name, index) => {
    try {
      const run = findStoredResult(name, place);
      refuseStale(run, name, place.cwd);
      return run;
    } catch (error) {
      // A night that was cancelled may leave an empty or truncated report. The last argument may be the newest run.
      const isDamaged =
        error instanceof UsageError && error.code !== "STALE_RUN" && existsSync(resolve(place.cwd, name));
      if (!isHistory || !isDamaged || index === all.length - 1) throw error;
      skipped.push(`Skipped ${name}: ${error.message}`);
      return [];
    }
  });
  const runs = isHistory ? toHistory(found) : found;
  for (const run of runs.slice(0, -1)) refuseMismatch(run, runs.at(-1)!);
  const [base, head] = runs;
  if (base && head && !isHistory && all[1] === "latest" && head.result.startedAt < base.result.startedAt)
    throw new UsageError(
      `The latest run, ${head.label}, is older than the base, so it cannot have tested your change. Run the test again, or name the head's folder.`,
      { code: "STALE_RUN" },
    );
  return { runs, skipped };
}

/** A pattern such as `nightly/*` also matches the folders of earlier comparisons. */
const isInComparisonFolder = (name: string, cwd: string): boolean =>
  /\/compare-\d{8}T\w+-\w+(\/[^/]+)?$/.test(tryOr(() => realpathSync(resolve(cwd, name)), ""));

const isSameRun = (one: LabelledStoredResult, other: LabelledStoredResult): boolean =>
  one.result.id === other.result.id && isDeepStrictEqual(one.result, other.result);

/**
 * Each run once, oldest first. A pattern such as `nightly/*` matches the newest run twice, because of the link
 * `latest`.
 */
function toHistory(found: readonly LabelledStoredResult[]): LabelledStoredResult[] {
  const runs = found.filter((run, index) => found.findLastIndex((other) => isSameRun(run, other)) === index);
  if (runs.length < 2)
    throw new UsageError("These arguments name fewer than two different runs, so there is nothing to compare.", {
      code: "SAME_RUN",
    });
  return runs.toSorted((a, b) => a.result.startedAt.localeCompare(b.result.startedAt));
}

function refuseMismatch(one: LabelledStoredResult, other: LabelledStoredResult): void {
  if (one.result.kind !== other.result.kind)
    throw new UsageError(
      `A ${one.result.kind} result cannot be compared with a ${other.result.kind} result (${one.label}, ${other.label}).`,
      { code: "NOT_COMPARABLE" },
    );
  if (isSameRun(one, other))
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
    `${name} is a stale run (${result.id}): a later \`harness ${command}\`, started at ${formatInstant(failedAt)}, ended with an error. Fix that error and run the test again, or name the run's own folder.`,
    { code: "STALE_RUN" },
  );
}
