import { listConvergeDefects } from "../../reports/defects/converge.ts";
import type { Defect } from "../../reports/defects/defect.ts";
import { describeFindings } from "../../reports/defects/history.ts";
import { buildReportDocument } from "../../reports/documents/registry.ts";
import { formatRunFolderPath } from "../../reports/format.ts";
import { listPropertyNamesInState, propertyTableOf } from "../../reports/summary/properties.ts";
import { renderDefects } from "../../reports/terminal/defect.ts";
import { renderPropertyResults } from "../../reports/terminal/properties.ts";
import { createTerminalStyles } from "../../reports/terminal/text.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import type { ShownFinding } from "../results/causes.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import type { ExploreResult } from "../results/explore-schema.ts";
import type { LockResult } from "../results/lock-schema.ts";
import type { MatrixResult } from "../results/matrix-schema.ts";
import { type Result, upgradeAndValidateResult } from "../results/result-schema.ts";
import type { SimulationResult } from "../results/simulation-schema.ts";
import { isKnownViolation, isNewViolation, verdictOf } from "../verdict/verdict.ts";
import { whatThisIs } from "./code-options.ts";
import { runFolder, storedIn } from "./run-folder.ts";

/** Whether a result proves a claim, such as "the lock held". */
export interface AssertionOutcome {
  /** `unknown`: the run cannot say. Then the assertion of the claim fails, and also the assertion of its opposite. */
  verdict: "yes" | "no" | "unknown";
  /** The verdict, the findings with their evidence, the command that runs it again, and the folder. */
  message: string;
}

const paint = createTerminalStyles(false);
const width = 100;
const maxCells = 5;
const maxDefects = 3;

/** Omits the command that accepts a defect, because a run from code may have no folder. */
const renderForTest = (defects: readonly Defect[]): string =>
  renderDefects(
    defects.map((defect) => ({ ...defect, accept: undefined })),
    paint,
    width,
    maxDefects,
  );

/**
 * Did the lock hold? A run without faults, or whose control could not show a duplicate, is *unknown*.
 * @param name judges one lock of several: the name of an arm, or of a lock of a matrix
 */
export function judgeHold(result: HoldResult, name?: string): AssertionOutcome {
  if (result.kind === "matrix") return judgeMatrix(result, name);
  const member = result.kind === "simulation" && result.simulations?.find(({ simulation }) => simulation === name);
  const judged = member || result;
  return judged.properties?.length ? judgeProperties(judged, name) : unknown(result, judged.statusReason);
}

/** Judges the properties of one subject, or of all. The message has their table, and the evidence of each violation. */
function judgeProperties(result: Result, name: string | undefined): AssertionOutcome {
  const { properties: all = [], limits = [] } = result;
  const subject = "lock" in result ? result.lock : "simulation" in result ? result.simulation : "The run";
  const names = [...new Set(all.map(({ arm = subject }) => arm))];
  if (name !== undefined && !names.includes(name)) return unknown(result, notTested(name, names));
  const isAsked = ({ arm }: { arm?: string | undefined }) => name === undefined || (arm ?? name) === name;
  const properties = all.filter(isAsked);
  const asked = { ...result, properties, limits: limits.filter(isAsked) };
  const table = propertyTableOf(asked, buildReportDocument(result))!;
  const shown = renderPropertyResults(table, paint, width);
  const verdict = verdictOf(properties);
  if (verdict === "failed") {
    const broken = new Set(properties.filter(isNewViolation).map(({ arm = subject }) => arm));
    const defects = new Set(table.groups.flatMap(({ rows }) => rows.flatMap((row) => row.defects)));
    const words = `${list([...broken])} did not hold: ${listPropertyNamesInState("violated", properties.filter(isNewViolation))} violated.`;
    const inOrder = [...defects].sort((a, b) => a.number! - b.number!);
    return no(result, words, [shown, renderForTest(inOrder)].filter(Boolean));
  }
  if (result.status === "interrupted") return unknown(result, result.statusReason);
  if (verdict === "unknown")
    return unknown(result, `not tested: ${listPropertyNamesInState("not tested", properties)}`, [shown]);
  if (result.kind === "lock" && result.power === null) return unknown(result, ONLY_COST);
  const outcome = properties.some(isKnownViolation) ? "had only known findings" : "passed";
  return {
    verdict: "yes",
    message: [`${list(name ? [name] : names)} ${outcome}.`, shown, ending(result)].join("\n\n"),
  };
}

const ONLY_COST = "a run without faults measures only performance, and cannot show that a lock is safe";

/** Results that say whether a lock holds. */
export type HoldResult = LockResult | MatrixResult | ExploreResult | SimulationResult;

/** The arguments of `resultOf` for a `HoldResult`. */
export const holdResults = {
  kinds: ["lock", "matrix", "explore", "simulation"],
  makers: "runLock, runMatrix or explore",
} as const;

/**
 * Did the replicas converge, and to the right thing?
 * @param name judges one data type of several
 */
export function judgeConvergence(result: ConvergeResult, name?: string): AssertionOutcome {
  const crdts = result.crdts.filter((crdt) => name === undefined || crdt.name === name);
  if (crdts.length === 0) return unknown(result, notTested(name, namesOf(result.crdts)));
  if (result.mode === "zoo")
    return unknown(result, "a --zoo run tests Holdfast's own checks, and cannot show that a data type converges");
  if (result.properties?.some(isKnownViolation)) return judgeProperties(result, name);
  const broken = crdts.filter(({ failed }) => Object.keys(failed).length > 0);
  const missed = result.assertions?.find(({ arm, state }) => state === "violated" && namesOf(crdts).includes(arm));
  if (broken.length === 0 && missed) return no(result, `${missed.arm} missed a limit`, [missed.message]);
  // Failures of other data types do not count.
  if (broken.length === 0 && result.status === "failed") return yes(result, `${list(namesOf(crdts))} converged`);
  if (broken.length === 0) return passedUnlessCutShort(result, `${list(namesOf(crdts))} converged`);
  const defects = listConvergeDefects({ ...result, crdts: broken });
  const what = broken.map(
    (crdt) => `${crdt.name}: ${list(Object.entries(crdt.failed).map(([oracle, count]) => `${oracle} in ${count}`))}`,
  );
  return no(result, `${list(namesOf(broken))} did not converge (${what.join("; ")} schedules)`, [
    renderForTest(defects),
  ]);
}

function judgeMatrix(result: MatrixResult, name: string | undefined): AssertionOutcome {
  const names = namesOf(result.locks);
  if (name !== undefined && !names.includes(name)) return unknown(result, notTested(name, names));
  const cells = result.cells.filter(
    ({ lock, verdict }) => (name === undefined || lock === name) && verdict !== "not-applicable",
  );
  const bad = cells.filter(({ verdict }) => verdict === "broke" || verdict === "hung");
  if (bad.length > 0) {
    const shown = bad.slice(0, maxCells).map(({ lock, scenario, verdict, reason, evidence, replay }) => {
      const findings = evidence.slice(0, 1) as readonly ShownFinding[];
      const proof = findings.length > 0 ? `\n${renderForTest(describeFindings(findings))}` : "";
      return `✗ ${lock} in ${scenario}  ${verdict}\n  ${reason}${proof}\n  Rerun: ${replay}`;
    });
    const left = bad.length - shown.length;
    const more = left > 0 ? [`${left} more cells broke or hung.`] : [];
    return no(result, `${bad.length} of ${cells.length} matrix cells broke or hung`, [...shown, ...more]);
  }
  const open = cells.filter(({ verdict }) => verdict === "unknown");
  if (open[0]) {
    const { lock, scenario, reason } = open[0];
    return unknown(
      result,
      `${open.length} of ${cells.length} matrix cells reached no verdict, such as ${lock} in ${scenario}: ${reason}`,
    );
  }
  if (cells.length === 0) return unknown(result, "no matrix case applies");
  return result.status === "interrupted"
    ? passedUnlessCutShort(result, "passed")
    : yes(result, "passed every matrix case");
}

function passedUnlessCutShort(result: Result, words: string): AssertionOutcome {
  return result.status === "passed" ? yes(result, words) : unknown(result, result.statusReason);
}

const yes = (result: Result, words: string): AssertionOutcome => ({
  verdict: "yes",
  message: `${words}. ${result.statusReason}\n\n${ending(result)}`,
});

const no = (result: Result, words: string, proof: readonly string[]): AssertionOutcome => ({
  verdict: "no",
  message: [words, ...proof, ending(result)].join("\n\n"),
});

const unknown = (result: Result, reason: string, proof: readonly string[] = []): AssertionOutcome => ({
  verdict: "unknown",
  message: [`Nothing was shown: ${reason.replace(/\.$/, "")}.`, ...proof, ending(result)].join("\n\n"),
});

function ending(result: Result): string {
  const folder = runFolder(result);
  const again = `Rerun:   ${result.replay}`;
  return folder === undefined ? again : `${again}\nStored:  ${formatRunFolderPath({ folder, cwd: process.cwd() })}`;
}

const notTested = (name: string | undefined, names: readonly string[]): string =>
  name === undefined ? "nothing was run" : `"${name}" was not under test; the run tested ${list(names)}`;

const namesOf = (things: readonly { name: string }[]): string[] => things.map(({ name }) => name);

const list = (names: readonly string[]): string => (names.length === 0 ? "nothing" : names.join(", "));

/**
 * Checks that the argument of a matcher or an assertion is a result of the right kind, and gives it today's shape.
 * @param judge the name of the matcher or the assertion, for messages
 * @param makers the names of the functions that return such a result
 * @throws UsageError for anything else, such as a promise without `await`
 */
export function resultOf<Kind extends Result["kind"]>(
  received: unknown,
  { judge, kinds, makers }: { judge: string; kinds: readonly Kind[]; makers: string },
): Extract<Result, { kind: Kind }> {
  const { kind } = (received ?? {}) as { kind?: unknown };
  if (!kinds.some((one) => one === kind)) {
    const what = typeof kind === "string" ? `one of the kind ${kind}` : whatThisIs(received);
    throw new UsageError(`${judge} expects a result of ${makers}, but got ${what}.`, { code: "BAD_RESULT" });
  }
  const { data, error } = upgradeAndValidateResult(received);
  if (error) {
    throw new UsageError(`${judge} expects a result of ${makers}, but this one is incomplete: ${messageOf(error)}.`, {
      code: "BAD_RESULT",
    });
  }
  const result = data as Extract<Result, { kind: Kind }>;
  // `runFolder` finds the folder by the object, so it must learn of the copy.
  const folder = runFolder(received as Result);
  return folder === undefined ? result : storedIn(result, folder);
}
