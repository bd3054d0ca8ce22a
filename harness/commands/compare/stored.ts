// Compares stored results: two runs, or the newest of several with the earlier ones.
import { suggestAcceptingOptions } from "../../../reports/compare/accept.ts";
import {
  type CompareMeta,
  compareResults,
  explainWhyNotComparable,
  listRunSettingDifferences,
} from "../../../reports/compare/compare.ts";
import type { CompareOptions } from "../../../reports/compare/judge.ts";
import { canBeSettled } from "../../../reports/compare/settle.ts";
import { compareWithHistory } from "../../../reports/compare/trend.ts";
import { plural } from "../../../reports/format.ts";
import { UsageError } from "../../core/errors.ts";
import type { CompareResult } from "../../results/compare-schema.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import type { LabelledStoredResult } from "../stored-run.ts";
import type { CompareRequest } from "./run.ts";
import { planSettlingRuns, settleByRunning } from "./settle.ts";
import { findComparedRuns } from "./stored-sides.ts";

type RunMeta = Omit<CompareMeta, "labels">;

/** Compares stored results, and stores the comparison. */
export async function compareStoredResults(
  request: CompareRequest,
  io: CommandIo,
): Promise<RecordedRun<CompareResult>> {
  const { statistics, settleIn, config, replay } = request;
  const { runs, skipped: unreadable } = findComparedRuns(request.sides, { cwd: io.cwd, out: request.outFolder });
  const isTrend = runs.length > 2;
  const head = runs.at(-1)!;
  const { bases, skipped } = selectBases(runs.slice(0, -1), head, statistics);
  const base = bases[0]!;
  const warnings = [
    ...unreadable,
    ...skipped,
    ...(isTrend ? [] : warningsAbout("base", base)),
    ...warningsAbout("head", head),
  ];
  const judge = (options: CompareOptions, meta: RunMeta): CompareResult =>
    isTrend
      ? compareWithHistory(bases, head, options, meta)
      : compareResults(base.result, head.result, options, { ...meta, labels: { base: base.label, head: head.label } });

  return await recordRun({ kind: "compare", request, io }, async (run) => {
    const meta = { ...run.envelope(), config, replay, warnings };
    const result = judge(statistics, meta);
    if (!canBeSettled(result)) {
      const passesWith = (raised: CompareOptions["thresholds"]): boolean =>
        judge({ ...statistics, thresholds: { ...statistics.thresholds, ...raised } }, meta).status === "passed";
      return { ...result, acceptWith: suggestAcceptingOptions(result, passesWith) };
    }
    if (settleIn === undefined) return { ...result, settleWith: `${replay} --settle ../base` };
    const sides = planSettlingRuns(result, [base.result, head.result], { base: settleIn, head: io.cwd }, io);
    return await settleByRunning(result, sides, { statistics, meta, run, io });
  });
}

/**
 * The earlier runs that the head can be compared with. A history outlives changes of the options or of Node, so a trend
 * skips the other runs with a warning.
 * @throws UsageError if none is left
 */
function selectBases(
  earlier: readonly LabelledStoredResult[],
  head: LabelledStoredResult,
  { sameOption, force }: CompareOptions,
): { bases: LabelledStoredResult[]; skipped: string[] } {
  // A run that was cancelled early lacks figures and findings, and would vote against the runs that have them.
  const hasFinishedRun = earlier.some(({ result }) => result.status !== "interrupted");
  function findObstacle({ result }: LabelledStoredResult): string | undefined {
    if (result.status === "interrupted" && hasFinishedRun) return "It was interrupted.";
    return force ? undefined : explainWhyNotComparable(listRunSettingDifferences(result, head.result, sameOption));
  }
  const bases = earlier.filter((run) => findObstacle(run) === undefined);
  const others = earlier.filter((run) => !bases.includes(run));
  const last = others.at(-1);
  if (last === undefined) return { bases, skipped: [] };
  if (bases.length === 0) throw new UsageError(findObstacle(last)!, { code: "NOT_COMPARABLE" });
  return { bases, skipped: [`Skipped ${plural(others.length, "run")}, such as ${last.label}. ${findObstacle(last)}`] };
}

/** Warns if a compared run was interrupted or has no verdict, because its findings may then be incomplete. */
function warningsAbout(side: "base" | "head", { result }: LabelledStoredResult): string[] {
  if (result.status === "interrupted") return [`The ${side} was interrupted, so its findings may be incomplete.`];
  if (result.status === "unknown") return [`The ${side} has no verdict: ${result.statusReason}`];
  return [];
}
