import type { LockRegistryEntry } from "../../contracts/module-ref.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { toSentence } from "../../results/causes.ts";
import type { MatrixCell, MatrixResult } from "../../results/matrix-schema.ts";
import { SCENARIO_NOT_REACHED_PREFIX } from "../checks/as-planned.ts";
import { type LockScenarioCell, type MatrixCellOutcome, type MatrixLock, whyNotApplicable } from "./cells.ts";

export type MatrixMeta = Pick<
  MatrixResult,
  "id" | "startedAt" | "durationMs" | "seed" | "argv" | "config" | "replay" | "tool" | "environment" | "warnings"
> & {
  /** Why the run was cut short, if it was. */
  interrupted?: string | undefined;
  /**
   * Verdicts that fail the run, as a defect in the user's own lock always does. Locks that are broken on purpose never
   * do.
   */
  failOn: readonly MatrixCell["verdict"][];
  /** Returns the command line that reruns one lock in one scenario. */
  replayOf(lock: MatrixLock, scenario: Scenario): string;
};

interface MatrixRun {
  locks: readonly MatrixLock[];
  scenarios: readonly Scenario[];
  /** The lock-scenario combinations (matrix cells) that this run or shard tests. */
  cells: readonly LockScenarioCell[];
  outcomes: ReadonlyMap<string, MatrixCellOutcome>;
  /**
   * When Holdfast tests its own checks on known good and broken locks: the expected findings for each lock and
   * scenario.
   */
  expectations?: readonly SelfTestExpectation[] | undefined;
  meta: MatrixMeta;
}

/**
 * Builds the result of `harness matrix` from the outcome of each lock in each scenario. Combinations that did not run
 * are omitted.
 */
export function assembleMatrixResult({
  locks,
  scenarios,
  cells: planned,
  outcomes,
  expectations,
  meta,
}: MatrixRun): MatrixResult {
  const cells = locks.flatMap((lock) =>
    scenarios.flatMap((scenario): MatrixCell[] => {
      const why = whyNotApplicable(lock, scenario);
      if (why !== undefined) return [notApplicable(lock, scenario, why, meta)];
      const ran = planned
        .filter((cell) => cell.lock === lock && cell.scenario === scenario)
        .flatMap(({ id }) => outcomes.get(id) ?? []);
      return ran.length === 0 ? [] : [cellOf(lock, scenario, ran, meta)];
    }),
  );
  const { failOn, interrupted, id, startedAt, durationMs, seed, argv, config, replay, tool, environment, warnings } =
    meta;
  const familyOf = (cell: MatrixCell) => locks.find(({ name }) => name === cell.lock)?.family;
  const failing = cells.filter(
    (cell) => cell.isDefect || (failOn.includes(cell.verdict) && familyOf(cell) !== "broken"),
  );
  // A cell without a verdict matters only if it could have failed the run. Otherwise the matrix is a survey. Some locks
  // can never reach a case's situation, such as a timeout of their client, so that is only listed.
  const couldFail = (cell: MatrixCell) =>
    familyOf(cell) === "own" || (failOn.length > 0 && familyOf(cell) !== "broken");
  const undecided = cells.filter(
    (cell) => cell.verdict === "unknown" && couldFail(cell) && !cell.reason.startsWith(SCENARIO_NOT_REACHED_PREFIX),
  );
  const status = statusOf({
    interrupted,
    failing,
    undecided,
    failOn,
    cells,
    missing: planned.filter(({ id }) => !outcomes.has(id)).length,
  });
  const cutShort = status.status === "interrupted";
  const selfTest =
    expectations &&
    judgeSelfTest(expectations, ({ lock, scenario }) =>
      cells.find((cell) => cell.lock === lock && cell.scenario === scenario),
    );
  return {
    schema: "harness.result/1",
    kind: "matrix",
    id,
    startedAt,
    durationMs,
    ...(selfTest && !cutShort ? { status: selfTest.status, statusReason: selfTest.statusReason } : status),
    seed,
    argv,
    config,
    replay,
    tool,
    environment,
    findings: failing.flatMap(({ evidence }) => evidence),
    locks: locks.map(({ name, summary, family }) => ({ name, summary, brokenOnPurpose: family === "broken" })),
    scenarios: scenarios.map(({ name, summary }) => ({ name, summary })),
    cells,
    ...(selfTest ? { selfTest: selfTest.cases.map((each) => ({ ...each, checks: [...each.checks] })) } : {}),
    warnings,
  };
}

function notApplicable(lock: MatrixLock, scenario: Scenario, why: string, { replayOf }: MatrixMeta): MatrixCell {
  const reason = toSentence(why);
  return {
    lock: lock.name,
    scenario: scenario.name,
    verdict: "not-applicable",
    reason,
    checks: [],
    n: 0,
    broke: 0,
    durationMs: 0,
    evidence: [],
    replay: replayOf(lock, scenario),
  };
}

/** The precedence of verdicts when a lock ran the same scenario several times. The earliest in this list wins. */
const RANK: readonly MatrixCellOutcome["verdict"][] = ["broke", "hung", "held", "unknown"];

function cellOf(
  lock: MatrixLock,
  scenario: Scenario,
  ran: readonly MatrixCellOutcome[],
  { replayOf }: MatrixMeta,
): MatrixCell {
  const worst = [...ran].sort((a, b) => RANK.indexOf(a.verdict) - RANK.indexOf(b.verdict))[0]!;
  const judged = ran.filter(({ verdict }) => verdict !== "unknown").length;
  const bad = ran.filter(({ verdict }) => verdict === "broke" || verdict === "hung");
  const some = judged > 0 && judged < ran.length ? ` (${judged} of ${ran.length} runs reached a verdict.)` : "";
  return {
    lock: lock.name,
    scenario: scenario.name,
    verdict: worst.verdict,
    reason: `${worst.reason}${some}`,
    checks: [...new Set([worst, ...bad].flatMap(({ checks }) => checks))],
    ...(ran.some(({ isDefect }) => isDefect) && { isDefect: true }),
    n: judged === 0 ? ran.length : judged,
    broke: bad.length,
    durationMs: ran.reduce((sum, { durationMs }) => sum + durationMs, 0),
    evidence: worst.findings.map((finding) => ({
      ...finding,
      evidence: finding.evidence.map((event) => ({ ...event })),
    })),
    ...(worst.faults === undefined ? {} : { faults: [...worst.faults] }),
    replay: replayOf(lock, scenario),
  };
}

function statusOf({
  interrupted,
  failing,
  undecided,
  failOn,
  cells,
  missing,
}: {
  interrupted: string | undefined;
  failing: readonly MatrixCell[];
  undecided: readonly MatrixCell[];
  failOn: readonly string[];
  cells: readonly MatrixCell[];
  missing: number;
}): Pick<MatrixResult, "status" | "statusReason"> {
  if (interrupted !== undefined || missing > 0) {
    const left = missing > 0 ? ` ${missing} matrix cells have not run yet: continue with --resume.` : "";
    return { status: "interrupted", statusReason: `${interrupted ?? "It was cut short."}${left}` };
  }
  if (failing.length > 0) {
    const named = failing.slice(0, 5).map(({ lock, scenario, verdict }) => `${lock} in ${scenario} ${verdict}`);
    const more = failing.length > 5 ? ` and ${failing.length - 5} more` : "";
    const rule = failing.every(({ isDefect }) => isDefect)
      ? "A correct lock passes these cases"
      : `--fail-on ${failOn.join(",")}`;
    return { status: "failed", statusReason: `${rule}: ${named.join("; ")}${more}.` };
  }
  const unjudged = whyNoVerdict(cells) ?? describeUndecided(undecided);
  if (unjudged !== undefined) return { status: "unknown", statusReason: unjudged };
  const rule = failOn.length > 0 ? `none matched --fail-on ${failOn.join(",")}` : "any failures are in the table";
  return { status: "passed", statusReason: `Every cell ran; ${rule}.` };
}

function describeUndecided([first, ...others]: readonly MatrixCell[]): string | undefined {
  if (!first) return undefined;
  const more = others.length > 0 ? `, as did ${formatCountWithNoun(others.length, "other cell")}` : "";
  return `${first.lock} in ${first.scenario} ended without a verdict${more}: ${first.reason} Run it again, or choose other cases with --scenario.`;
}

/** Explains why no lock reached a verdict in any scenario. Undefined if at least one did. */
function whyNoVerdict(cells: readonly MatrixCell[]): string | undefined {
  if (cells.some(({ verdict }) => verdict !== "unknown" && verdict !== "not-applicable")) return undefined;
  const example = cells.find(({ verdict }) => verdict === "unknown") ?? cells[0];
  if (!example) return "There were no matrix cells to run.";
  const what = example.verdict === "unknown" ? "No cell reached a verdict" : "No case applies";
  return `${what}, such as ${example.lock} in ${example.scenario}: ${example.reason}`;
}

interface SelfTestCase extends SelfTestExpectation {
  /**
   * `missed`: the checks did not find what is wrong with a broken lock. `false alarm`: they found something in a sound
   * one. `not reached`: something that the scenario needs did not happen.
   */
  verdict: "as expected" | "missed" | "false alarm" | "not reached";
  /** What the checks found, or why nothing can be said. One sentence. */
  reason: string;
}

interface SelfTestOutcome {
  status: "passed" | "failed" | "unknown";
  statusReason: string;
  cases: readonly SelfTestCase[];
}

/**
 * Tests Holdfast's own checks by comparing their findings with the expected ones. They must catch every deliberately
 * broken lock and blame no correct one. An unknown verdict for a correct lock does not matter.
 * @param outcomeOf returns undefined if that lock and scenario did not run
 */
export function judgeSelfTest(
  expectations: readonly SelfTestExpectation[],
  outcomeOf: (expectation: SelfTestExpectation) => Pick<MatrixCellOutcome, "verdict" | "reason" | "checks"> | undefined,
): SelfTestOutcome {
  const cases = expectations.flatMap((expectation): SelfTestCase[] => {
    const outcome = outcomeOf(expectation);
    if (expectation.checks.length === 0 && outcome?.verdict === "not-applicable") return [];
    return [judge(expectation, outcome)];
  });
  const wrong = cases.filter(({ verdict }) => verdict === "missed" || verdict === "false alarm");
  if (wrong.length > 0)
    return { status: "failed", statusReason: `The checks are wrong: ${describeCases(wrong)}.`, cases };
  const open = cases.filter(({ checks, verdict }) => checks.length > 0 && verdict === "not reached");
  if (open.length > 0) return { status: "unknown", statusReason: `No verdict for ${describeCases(open)}.`, cases };
  const broken = cases.filter(({ checks }) => checks.length > 0);
  const sound = cases.filter(({ checks, verdict }) => checks.length === 0 && verdict === "as expected");
  return {
    status: "passed",
    statusReason: `The checks detected ${broken.length} deliberately broken locks, and raised no false alarm in ${sound.length} tests of correct locks.`,
    cases,
  };
}

function judge(
  { isHarmless, ...expectation }: SelfTestExpectation,
  outcome: Pick<MatrixCellOutcome, "verdict" | "reason" | "checks"> | undefined,
): SelfTestCase {
  const { checks } = expectation;
  if (!outcome) return { ...expectation, verdict: "not reached", reason: "It did not run." };
  const { reason } = outcome;
  if (checks.length === 0) {
    if (outcome.checks.length > 0) return { ...expectation, verdict: "false alarm", reason };
    return { ...expectation, verdict: outcome.verdict === "held" ? "as expected" : "not reached", reason };
  }
  const silent = checks.filter((check) => !outcome.checks.includes(check));
  const isViolated = outcome.verdict === "broke" || outcome.verdict === "hung";
  if (silent.length === 0 && (isViolated || isHarmless)) return { ...expectation, verdict: "as expected", reason };
  if (outcome.verdict === "unknown" || outcome.verdict === "not-applicable") {
    return { ...expectation, verdict: "not reached", reason };
  }
  const missed = silent.length > 0 ? `${silent.join(" and ")} found nothing` : "A warning is not enough";
  return { ...expectation, verdict: "missed", reason: `${missed}. ${reason}` };
}

function describeCases(cases: readonly SelfTestCase[]): string {
  return cases
    .map(({ lock, scenario, verdict, reason }) => `${lock} in ${scenario}: ${verdict} (${reason})`)
    .join("; ");
}

/** What the checks must find for one lock in one scenario. */
export interface SelfTestExpectation {
  lock: string;
  scenario: string;
  /** The checks that must report a finding. If empty, no check may report one. */
  checks: readonly string[];
  /**
   * True if a warning counts as detecting this deliberately broken lock. Otherwise the checks must report a violation.
   */
  isHarmless?: boolean | undefined;
}

/**
 * Lists the self-test's expectations. Each broken lock must have a finding in the scenario that exposes its bug. Each
 * correct lock must have none in any scenario that it can pass.
 */
export function expectationsOf(
  locks: readonly LockRegistryEntry[],
  scenarios: readonly { name: string }[],
): SelfTestExpectation[] {
  return locks.flatMap(({ name: lock, caughtBy, soundBut }): SelfTestExpectation[] => {
    if (caughtBy) {
      const { scenario, check, and = [], isHarmless } = caughtBy;
      return [{ lock, scenario, checks: [check, ...and], isHarmless }];
    }
    if (!soundBut) return [];
    return scenarios
      .filter(({ name }) => soundBut[name] === undefined)
      .map(({ name }) => ({ lock, scenario: name, checks: [] }));
  });
}
