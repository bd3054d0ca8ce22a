import { type FailureCause, findingTag } from "../../harness/results/causes.ts";
import type { MatrixCell, MatrixCellVerdict, MatrixResult } from "../../harness/results/matrix-schema.ts";
import { groupFindingsByCause } from "../evidence/describe.ts";
import { escapeAndTruncate, formatDuration, interruptedHeadline, joinWithAnd, plural } from "../format.ts";

export const MATRIX_VERDICT_LABELS: Record<
  MatrixCellVerdict,
  { sign: string; word: string; tone: "good" | "bad" | "plain" | "quiet" }
> = {
  held: { sign: "✓", word: "passed", tone: "good" },
  broke: { sign: "✗", word: "broke", tone: "bad" },
  hung: { sign: "∞", word: "hung", tone: "bad" },
  unknown: { sign: "?", word: "unknown", tone: "plain" },
  "not-applicable": { sign: "–", word: "not applicable", tone: "quiet" },
};

/** Finds the matrix's result for one lock in one scenario. Undefined if that pair was not requested. */
export function findMatrixCell({ cells }: MatrixResult, lock: string, scenario: string): MatrixCell | undefined {
  return cells.find((cell) => cell.lock === lock && cell.scenario === scenario);
}

/** Replaces "passed" with "finished" if the matrix completed but not every lock passed. */
export function matrixStatusLabel(result: MatrixResult): string | undefined {
  const open = result.cells.some(({ verdict }) => verdict !== "held" && verdict !== "not-applicable");
  return result.status === "passed" && (open || unjudgedLocks(result).length > 0) ? "finished" : undefined;
}

/**
 * Summarizes a `harness matrix` run, the most important sentence first. It also names the locks that have no verdict in
 * any scenario.
 */
export function summarizeMatrixResult(result: MatrixResult): string[] {
  const { locks } = result;
  if (result.status === "interrupted") return [interruptedHeadline];
  const unjudged = unjudgedLocks(result);
  const { found, judged } = countDetected(result);
  const sentences = [
    ...describeLockOutcomes(result),
    ...(judged > found || (judged > 0 && locks.every(({ brokenOnPurpose }) => brokenOnPurpose))
      ? [
          `The checks found ${found} of ${plural(judged, "lock")} that ${judged === 1 ? "is" : "are"} broken on purpose.`,
        ]
      : []),
    ...(unjudged.length > 0 && unjudged.length < locks.length ? [`No verdict for ${names(unjudged)}.`] : []),
  ];
  if (unjudged.length === locks.length) return ["Every test was inconclusive for every lock."];
  const { unknown } = cellCounts(result);
  if (unknown > 0) sentences.push(`${plural(unknown, "cell has", "cells have")} no verdict.`);
  return sentences;
}

/** Failures that even correct locks have in some scenarios, because of lease expiry or Redis client defaults. */
const COMMON_LIMITS = [
  "exclusion: expired hold",
  "exclusion: broken assumption",
  "validity: dead grant",
  "liveness: left by a refusal",
  "linearizability: owner told it is not",
  "linearizability: broken assumption",
  "late effects",
  "hang",
];

/**
 * A cause's priority. 0: a defect with a known reason. 1: a defect with an unknown reason. 2: a failure that correct
 * locks have too.
 */
function rankOf({ root }: FailureCause): number {
  if (COMMON_LIMITS.includes(root.check) || COMMON_LIMITS.includes(findingTag(root))) return 2;
  return findingTag(root) === "exclusion: broken promise" ? 1 : 0;
}

/**
 * Picks the failure cause that a matrix report highlights: the most frequent one, preferring diagnosed defects.
 * Deliberately broken locks are excluded.
 */
export function mainMatrixFailureCause(result: MatrixResult): FailureCause | undefined {
  const onPurpose = deliberatelyBrokenLocks(result);
  const causes = result.cells
    .filter((cell) => isFailedMatrixCell(cell) && !onPurpose.has(cell.lock))
    .flatMap(({ evidence }) => groupFindingsByCause(evidence).slice(0, 1));
  const times = ({ title, why }: FailureCause) =>
    causes.filter((other) => other.title === title && other.why === why).length;
  return causes.toSorted((a, b) => rankOf(a) - rankOf(b) || times(b) - times(a))[0];
}

/**
 * The names of the matrix's deliberately broken locks. They are expected to fail, so their results are counted
 * separately.
 */
export const deliberatelyBrokenLocks = ({ locks }: Pick<MatrixResult, "locks">): ReadonlySet<string> =>
  new Set(locks.filter(({ brokenOnPurpose }) => brokenOnPurpose).map(({ name }) => name));

/** Counts the matrix's lock/scenario pairs by verdict, excluding deliberately broken locks. */
function cellCounts(result: MatrixResult): Record<MatrixCellVerdict, number> {
  const onPurpose = deliberatelyBrokenLocks(result);
  const counts = { held: 0, broke: 0, hung: 0, unknown: 0, "not-applicable": 0 };
  for (const { lock, verdict } of result.cells) if (!onPurpose.has(lock)) counts[verdict] += 1;
  return counts;
}

/**
 * How many of the locks that are broken on purpose were judged, and how many broke or got the warning that a self-test
 * expects.
 */
function countDetected(result: MatrixResult): { found: number; judged: number } {
  const breaks = (is: (cell: MatrixCell) => boolean) =>
    [...deliberatelyBrokenLocks(result)].filter((lock) => result.cells.some((cell) => cell.lock === lock && is(cell)))
      .length;
  const isExpected = ({ lock, scenario }: MatrixCell) =>
    result.selfTest?.some((one) => one.lock === lock && one.scenario === scenario && one.verdict === "as expected");
  return {
    found: breaks((cell) => isFailedMatrixCell(cell) || isExpected(cell) === true),
    judged: breaks(hasPassOrFailVerdict),
  };
}

/** Says which locks passed, and how often the others failed. Deliberately broken locks are excluded. */
function describeLockOutcomes(result: MatrixResult): string[] {
  const { cells, locks } = result;
  const onPurpose = deliberatelyBrokenLocks(result);
  const own = locks
    .filter(({ name }) => !onPurpose.has(name))
    .map(({ name }) => ({ name, cells: cells.filter((cell) => cell.lock === name) }))
    .filter((lock) => lock.cells.some(hasPassOrFailVerdict));
  if (own.length === 0) return [];
  const held = own.filter((lock) => !lock.cells.some(isFailedMatrixCell));
  if (held.length === own.length) return [`${plural(own.length, "lock")} passed every test that reached a verdict.`];
  const partly = held.some((lock) => lock.cells.some(({ verdict }) => verdict === "unknown"));
  const failed = own
    .filter((lock) => !held.includes(lock))
    .map(({ name, cells: all }) => ({
      name,
      times: all.filter(isFailedMatrixCell).length,
      of: all.filter(hasPassOrFailVerdict).length,
    }))
    .toSorted((a, b) => a.times - b.times);
  const [first, ...others] = failed.slice(0, 4);
  const left = failed.length - 4;
  if (own.length === 1 && first !== undefined)
    return [`${escapeAndTruncate(first.name, 60)} failed in ${first.times} of ${plural(first.of, "case")}.`];
  return [
    held.length === 0
      ? "No lock passed every case."
      : `${names(held)} passed every test${partly ? " that reached a verdict" : ""}.`,
    ...(first === undefined
      ? []
      : [
          `${joinWithAnd([
            `${escapeAndTruncate(first.name, 60)} failed in ${first.times} of ${plural(first.of, "case")}`,
            ...others.map(({ name, times, of }) => `${escapeAndTruncate(name, 60)} in ${times} of ${of}`),
            ...(left > 0 ? [`${plural(left, "more lock")} in ${failed[4]?.times} or more`] : []),
          ])}.`,
        ]),
  ];
}

export const isFailedMatrixCell = ({ verdict }: MatrixCell) => verdict === "broke" || verdict === "hung";
export const hasPassOrFailVerdict = (cell: MatrixCell) => cell.verdict === "held" || isFailedMatrixCell(cell);

/** The locks that neither passed nor failed in any scenario of the matrix. */
function unjudgedLocks({ cells, locks }: MatrixResult): { name: string }[] {
  return locks.filter(({ name }) => !cells.some((cell) => cell.lock === name && hasPassOrFailVerdict(cell)));
}

export function describeMatrixSetup({ locks, scenarios, cells, seed, durationMs }: MatrixResult): string {
  return `${plural(locks.length, "lock")} × ${plural(scenarios.length, "case")}, ${plural(cells.length, "cell")}, seed ${seed}, ${formatDuration(durationMs)} in all.`;
}

/** Lists the checks that a lock failed in one scenario, such as "exclusion, fencing (in 3 of 5 runs)". */
export function describeFailedChecks({ verdict, checks, n, broke }: MatrixCell): string {
  const times = n > 1 && verdict !== "not-applicable" ? ` (in ${broke} of ${n} runs)` : "";
  return `${checks.map((check) => escapeAndTruncate(check, 40)).join(", ")}${times}`.trim();
}

function names(locks: readonly { name: string }[]): string {
  const shown = locks.slice(0, 6).map(({ name }) => escapeAndTruncate(name, 60));
  return joinWithAnd([...shown, ...(locks.length > 6 ? [`${locks.length - 6} more`] : [])]);
}

/**
 * How one lock/scenario result affects the matrix's status. It `fails` the run if it is a defect or `--fail-on` selects
 * it, or if a self-test expected another verdict. `open` leaves the run without a verdict.
 */
export type MatrixCellStatusImpact = "fails" | "open" | "counts not";

export function matrixCellStatusImpacts({
  locks,
  selfTest,
  config,
  status,
}: MatrixResult): (cell: MatrixCell) => MatrixCellStatusImpact {
  if (selfTest !== undefined) {
    return ({ lock, scenario }) => {
      const expected = selfTest.find((one) => one.lock === lock && one.scenario === scenario);
      if (expected?.verdict === "missed" || expected?.verdict === "false alarm") return "fails";
      return expected?.verdict === "not reached" && expected.checks.length > 0 ? "open" : "counts not";
    };
  }
  const failOn = [config.failOn ?? []].flat();
  const onPurpose = deliberatelyBrokenLocks({ locks });
  return ({ lock, verdict, isDefect }) => {
    if (isDefect || (failOn.includes(verdict) && !onPurpose.has(lock))) return "fails";
    return status === "unknown" && verdict === "unknown" ? "open" : "counts not";
  };
}
