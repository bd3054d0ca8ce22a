import type { AppResult } from "../../harness/results/app-schema.ts";
import { findingTag, mergeFindingLists } from "../../harness/results/causes.ts";
import type { CorrectnessChange } from "../../harness/results/compare-schema.ts";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { MatrixCell, MatrixResult } from "../../harness/results/matrix-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { readFindingsAndCoverage } from "../../harness/results/tested.ts";
import type { Defect } from "../defects/defect.ts";
import { sortOutDefects } from "../defects/list.ts";
import { causeOfDefect } from "../defects/lock.ts";
import { textOfFinding } from "../evidence/describe.ts";
import { formatNumber } from "../format.ts";
import { crdtVerdict, oracleTitle } from "../summary/converge.ts";
import {
  ACCEPTED,
  compareFailureCauses,
  compareFindings,
  findNewDefects,
  isAcceptedInBoth,
  NOT_TESTED,
} from "./findings.ts";
import { compareFaultTolerances } from "./searches.ts";
import { locksToCompare } from "./series.ts";

interface Failure<Result> {
  group: string;
  what: string;
  shown: string;
  /** The defect of which this failure is a symptom, if that is known. */
  defect?: Defect | undefined;
  /** Whether the other run tested enough to have detected this failure. */
  isReachedBy(other: Result): boolean;
}

/**
 * Compares the violations, lost jobs and divergences of two runs, without statistics. New ones fail the comparison, and
 * fixed ones are reported.
 */
export function compareCorrectness(base: RunResult, head: RunResult): CorrectnessChange[] {
  // Compare by root cause, because an accepted defect's symptoms vary between runs, and a new bug can have the same
  // symptoms.
  if (head.known?.some(({ cause }) => cause) && (hasCauses(base) || base.known?.some(({ cause }) => cause)))
    return [
      ...compareFailureCauses(base, head),
      ...compareByKind(base, head).filter(({ change }) => change === "worsened" || change === "improved"),
    ];
  return compareByKind(base, head);
}

const hasCauses = (result: RunResult): boolean =>
  readFindingsAndCoverage(result)?.found.some(({ cause }) => cause) === true;

function compareByKind(base: RunResult, head: RunResult): CorrectnessChange[] {
  if (base.kind === "lock" && head.kind === "lock")
    return compareFailures(base, head, (result) => lockFailures(result, base));
  if (base.kind === "app" && head.kind === "app")
    return base.trials && head.trials
      ? compareFindings(base, head)
      : compareFailures(base, head, appFailuresWithoutFaults);
  if (base.kind === "converge" && head.kind === "converge") return compareFailures(base, head, convergeFailures);
  if (base.kind === "matrix" && head.kind === "matrix") return compareCells(base, head);
  if (base.kind === "explore" && head.kind === "explore")
    return [
      ...compareFailures(base, head, indexLockSearchFailures),
      ...(base.seed === head.seed ? compareFaultTolerances(base, head) : []),
    ];
  if (base.kind === "simulation" && head.kind === "simulation") return compareFindings(base, head);
  return [];
}

function compareFailures<Result extends RunResult>(
  base: Result,
  head: Result,
  failuresOf: (result: Result) => Map<string, Failure<Result>>,
): CorrectnessChange[] {
  const [ofBase, ofHead] = [failuresOf(base), failuresOf(head)];
  const hasVerdict = head.status === "passed" || head.status === "failed";
  const rows = [...new Map([...ofBase, ...ofHead])].map(([key, failure]) => ({ failure, row: judge(key, failure) }));
  // The symptoms of one defect share a row.
  const listed = rows.flatMap(({ failure: { defect }, row }) => {
    const [first, second] = rows.filter(
      (one) => defect && one.failure.defect === defect && one.row.change === row.change,
    );
    if (!second) return row;
    return first!.row === row ? { ...row, what: titleOf(defect!) } : [];
  });
  // Two defects can have the same symptoms. Each new one gets a row, so that the count agrees with the report's list.
  const appeared = rows.filter(({ row }) => row.change === "appeared");
  const unlisted = appeared.some(({ failure }) => failure.defect)
    ? findNewDefects(base, head).filter(({ number }) =>
        appeared.every(({ failure }) => failure.defect?.number !== number),
      )
    : [];
  return [
    ...listed,
    ...unlisted.map((defect) => ({
      ...appeared[0]!.row,
      group: defect.findings[0]!.subject,
      what: titleOf(defect),
      head: "violated",
    })),
  ];

  function judge(key: string, { group, what, shown, defect, isReachedBy }: Failure<Result>): CorrectnessChange {
    const row = { group, what, base: ofBase.get(key)?.shown ?? "none", head: shown, fails: false };
    if (ofBase.has(key) && ofHead.has(key)) return { ...row, change: "remained" };
    if (!ofHead.has(key) && hasVerdict && isReachedBy(head)) return { ...row, change: "vanished", head: "none" };
    const { findings = [] } = defect ?? {};
    if (findings.length > 0 && findings.every((found) => isAcceptedInBoth(found, base, head)))
      return { ...row, ...ACCEPTED };
    return ofHead.has(key)
      ? { ...row, change: "appeared", fails: true }
      : { ...row, change: "unknown", head: NOT_TESTED };
  }
}

const titleOf = ({ title }: Defect): string => title.replace(/ \([^()]*\)$/, "");

/** Returns a function that finds the defect behind a finding's tag or an oracle, preferring one that fails the run. */
function makeDefectFinder(result: RunResult): (subject: string, tag: string) => Defect | undefined {
  if (!readFindingsAndCoverage(result)?.found.length) return () => undefined;
  const { failing, others } = sortOutDefects(result);
  return (subject, tag) =>
    [...failing, ...others].find(
      ({ findings, types = [] }) =>
        findings.some((one) => one.subject === subject) &&
        [...findings.map(({ kind }) => kind), ...types.map(findingTag)].some((kind) =>
          `${kind}: `.startsWith(`${tag}: `),
        ),
    );
}

/**
 * Indexes a lock run's failures. If each run tested one lock, the keys use the lock name from `names`, so that
 * different locks can be compared.
 */
function lockFailures(result: LockResult, names: LockResult): Map<string, Failure<LockResult>> {
  const found = new Map<string, Failure<LockResult>>();
  const findDefect = makeDefectFinder(result);
  const arms = locksToCompare(result);
  const nameIn = (other: LockResult, arm: string) => {
    const sole = arms.length === 1 && locksToCompare(other).length === 1;
    return sole && arms[0]?.name === arm ? (locksToCompare(other)[0]?.name ?? arm) : arm;
  };
  const group = (arm: string) => nameIn(names, arm);
  const ranAsLong = (arm: string) => (other: LockResult) =>
    roundsOf(other, nameIn(other, arm)) >= roundsOf(result, arm) && hadFaultsOf(result, other);
  for (const { arm, check, class: kind, count, inherent } of result.findings) {
    if (inherent === true) continue;
    found.set(`${group(arm)}\n${check}\n${kind}`, {
      group: arm,
      what: textOfFinding({ check, class: kind })?.title ?? `${check}: ${kind}`,
      shown: count === 1 ? "once" : `${formatNumber(count)} times`,
      defect: findDefect(arm, `${check}: ${kind}`),
      isReachedBy: ranAsLong(arm),
    });
  }
  for (const { name, jobs } of result.arms) {
    const known = result.findings.some(({ arm, check }) => arm === name && check === "lost work");
    if (jobs.lost > 0 && !known)
      found.set(`${group(name)}\nlost work\n`, {
        group: name,
        what: "Jobs were lost",
        shown: formatNumber(jobs.lost),
        isReachedBy: ranAsLong(name),
      });
  }
  for (const { name, jobs } of arms) {
    const harmful = jobs.duplicated - jobs.inherentDuplicates;
    const known = result.findings.some(
      ({ arm, check, inherent }) => arm === name && check === "duplicates" && inherent !== true,
    );
    const isLock = result.arms.find((arm) => arm.name === name)?.role === "lock";
    if (isLock && harmful > 0 && !known) {
      found.set(`${group(name)}\nduplicates\n`, {
        group: name,
        what: "Jobs ran more than once",
        shown: formatNumber(harmful),
        isReachedBy: ranAsLong(name),
      });
    }
  }
  return found;
}

/**
 * The total number of rounds that a lock ran. A long simulation stores the rounds of only one of its parts, so multiply
 * by the number of parts.
 */
const roundsOf = ({ arms, parts }: LockResult, arm: string): number =>
  (arms.find(({ name }) => name === arm)?.rounds.length ?? 0) * (parts?.done ?? 1);

/** Indexes the failures of a `harness app` result without trials, whose findings do not record their fault. */
function appFailuresWithoutFaults(result: AppResult): Map<string, Failure<AppResult>> {
  return new Map(
    mergeFindingLists([result.findings]).map(({ check, class: kind, count }) => [
      `${check}\n${kind}`,
      {
        group: "app",
        what: `${check}: ${kind}`,
        shown: `${formatNumber(count)} ×`,
        isReachedBy: (other) => hadFaultsOf(result, other),
      },
    ]),
  );
}

/** Whether `other` injected every kind of fault that `result` did. Used when findings do not record their fault. */
function hadFaultsOf<Result extends AppResult | LockResult>(result: Result, other: Result): boolean {
  const listStruck = ({ faults }: Result) =>
    faults.flatMap(({ name, injectedAtMs }) => (injectedAtMs === null ? [] : name));
  return listStruck(result).every((name) => listStruck(other).includes(name));
}

const listSkipped = ({ skipFaults = [] }: ExploreResult["config"]): string[] =>
  String(skipFaults).match(/[\w-]+/g) ?? [];

export function indexLockSearchFailures(result: ExploreResult): Map<string, Failure<ExploreResult>> {
  const own = result.defects.filter(({ inherent }) => !inherent);
  return new Map(
    own.map((defect) => [
      defect.tag,
      {
        group: result.lock,
        what: textOfFinding(causeOfDefect(result, defect).root)?.title ?? defect.tag,
        shown: "found",
        // The defect counts as fixed only if the other search ran at least as far with the same seed and faults, and
        // did not report it even as a symptom of another defect.
        isReachedBy: ({ tried, findings, config, seed }) =>
          seed === result.seed &&
          listSkipped(config).every((name) => listSkipped(result.config).includes(name)) &&
          tried.schedules >= defect.foundAfter &&
          !findings.some((one) => !one.inherent && findingTag(one) === defect.tag),
      },
    ]),
  );
}

function convergeFailures(result: ConvergeResult): Map<string, Failure<ConvergeResult>> {
  const { crdts, seed } = result;
  const findDefect = makeDefectFinder(result);
  const found = new Map<string, Failure<ConvergeResult>>();
  for (const crdt of crdts) {
    const { name, failed, failures, mutant } = crdt;
    const played = (schedules: number) => (other: ConvergeResult) =>
      // The other run can have retested the failing schedule only if it used the same seed, because the seed generates
      // the schedules.
      (other.seed === seed || schedules === 0) &&
      other.crdts.some((one) => one.name === name && one.schedules >= schedules);
    if (mutant !== undefined) {
      if (crdtVerdict(crdt) === "survived")
        found.set(`${name}\nsurvived`, {
          group: name,
          what: "Broken on purpose, and not found",
          shown: "survived",
          isReachedBy: played(0),
        });
      continue;
    }
    for (const oracle of new Set([...failures.map((failure) => failure.oracle), ...Object.keys(failed)])) {
      const count = failed[oracle];
      const foundAfter = failures.filter((failure) => failure.oracle === oracle).map(({ index }) => index + 1);
      found.set(`${name}\n${oracle}`, {
        group: name,
        what: oracleTitle(oracle),
        defect: findDefect(name, oracle),
        shown: count === undefined ? "found" : `${formatNumber(count)} schedules`,
        isReachedBy: played(Math.min(crdt.schedules, ...foundAfter)),
      });
    }
  }
  return found;
}

/** Lists the lock/scenario pairs that failed in the base matrix but were not run in the head matrix. */
export function listFailuresNotRetested(base: RunResult, head: RunResult): string[] {
  if (base.kind !== "matrix" || head.kind !== "matrix") return [];
  const run = new Set(head.cells.map(({ lock, scenario }) => `${lock}\n${scenario}`));
  return base.cells
    .filter(({ lock, scenario, verdict }) => bad.has(verdict) && !run.has(`${lock}\n${scenario}`))
    .map(({ lock, scenario }) => `${lock} in ${scenario}`);
}

const bad = new Set(["broke", "hung"]);
const judged = new Set(["held", ...bad]);

function compareCells(base: MatrixResult, head: MatrixResult): CorrectnessChange[] {
  const onPurpose = new Set(head.locks.filter(({ brokenOnPurpose }) => brokenOnPurpose).map(({ name }) => name));
  const before = new Map(base.cells.map((cell) => [`${cell.lock}\n${cell.scenario}`, cell]));
  const entries: CorrectnessChange[] = [];
  for (const cell of head.cells) {
    const old = before.get(`${cell.lock}\n${cell.scenario}`);
    before.delete(`${cell.lock}\n${cell.scenario}`);
    // For a deliberately broken lock, the regression is that its defect is no longer detected.
    const expectBreak = onPurpose.has(cell.lock);
    const wrong = (one: MatrixCell | undefined) =>
      one !== undefined &&
      (expectBreak ? !bad.has(one.verdict) && bad.has(old?.verdict ?? "held") : bad.has(one.verdict));
    const [was, is] = [expectBreak ? false : wrong(old), wrong(cell)];
    const lostVerdict = old !== undefined && judged.has(old.verdict) && !judged.has(cell.verdict);
    const breaksAgain = expectBreak && old?.verdict === "held" && bad.has(cell.verdict);
    if (!was && !is && !lostVerdict && !breaksAgain) continue;
    const change = is ? (was ? "remained" : "appeared") : lostVerdict ? "unknown" : "vanished";
    entries.push({
      change,
      group: cell.lock,
      what: `${cell.scenario}${cell.checks.length > 0 ? ` (${cell.checks.join(", ")})` : ""}`,
      base: old?.verdict ?? "not run",
      head: cell.verdict,
      fails: is && !was,
      ...(change === "unknown" && { blocks: true }),
    });
  }
  return entries;
}
