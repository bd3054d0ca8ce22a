// The report of a queue worker: what one job did, and a row for each situation.

import { getSituation } from "../../harness/jobs/situations.ts";
import {
  type AppResult,
  type FaultTrialOutcome,
  isOnlyStepped,
  type WorkerTest,
} from "../../harness/results/app-schema.ts";
import type { ReportDocument, ReportTable, TableCell } from "../document.ts";
import { escapeAndTruncate, formatDuration, joinWithAnd, plural } from "../format.ts";

const MAX_NAMES = 4;

const MAX_CONDITIONS_LENGTH = 100;

function listNames(all: readonly string[]): string {
  const names = [...Map.groupBy(all, (name) => name)].map(
    ([name, { length }]) => `${escapeAndTruncate(name, 100)}${length > 1 ? ` ${length} times` : ""}`,
  );
  return joinWithAnd(
    names.length > MAX_NAMES ? [...names.slice(0, MAX_NAMES), `${names.length - MAX_NAMES} more`] : names,
  );
}

function describeJob({ calls, uncountedCalls, data, logs }: NonNullable<WorkerTest["job"]>): string {
  const sends = calls.length > 0 ? `sends ${listNames(calls)} (stubbed)` : "sends nothing";
  const uncounted = [...uncountedCalls, ...logs];
  return [
    `One job ${sends}${data.length > 0 ? `, and writes ${listNames(data)}` : ""}.`,
    ...(uncounted.length > 0 ? [`Not counted: ${listNames(uncounted)}.`] : []),
    ...(new Set(calls).size > 1
      ? ['To ignore a host, pass --scenario a file with `export default { ignore: ["HOST"] }`.']
      : []),
  ].join(" ");
}

/** The verdict spells out conditions that would make the table too wide. */
function describeConditions(conditions: readonly string[]): string {
  const text = joinWithAnd([...new Set(conditions)].map((one) => escapeAndTruncate(one, 120)));
  return `, if ${text.length > MAX_CONDITIONS_LENGTH ? "the assumptions below hold" : text}`;
}

function showOutcome({ state, outcome, detail, conditions = [] }: WorkerTest["rows"][number]): TableCell {
  const text = escapeAndTruncate(outcome);
  // A pass that rests on an assumption gets no tick.
  if (state === "passed" && conditions.length > 0) return text + describeConditions(conditions);
  if (state === "passed") return { text: `✓ ${text}${detail ? ` (${escapeAndTruncate(detail)})` : ""}`, tone: "good" };
  if (state === "failed") return { text: `✗ ${text}`, tone: "bad" };
  if (state === "not guaranteed") return `${text} (once is not guaranteed)`;
  return text === "" ? state : `${state}: ${text}`;
}

function showTrial({
  offered,
  refused,
  lost,
  twice,
  recoveredAfterMs,
  harm,
  struck,
  isUncounted,
}: FaultTrialOutcome): TableCell {
  const harms = [
    lost > 0 && `${lost} lost`,
    twice > 0 && `${twice} repeated`,
    recoveredAfterMs === null && "no recovery",
  ];
  const text = harms.filter(Boolean).join(", ") || "a check fails";
  if (harm) return harm === "violation" ? { text: `✗ ${text}`, tone: "bad" } : `${text} (not guaranteed)`;
  if (!struck) return "not tested";
  const facts = [
    !isUncounted && `${plural(offered - refused, "job")} once`,
    typeof recoveredAfterMs === "number" && `recovered after ${formatDuration(recoveredAfterMs)}`,
  ];
  return { text: `✓ ${facts.filter(Boolean).join(", ") || "no failure"}`, tone: "good" };
}

const nameTrial = ({ fault, role }: FaultTrialOutcome): string =>
  escapeAndTruncate(
    `under load: ${fault === null ? "no fault" : getSituation(fault).when}${role ? ` (${role})` : ""}`,
    100,
  );

/** Puts the table of situations first. The details of steps and trials remain in the report. */
export function addWorkerRows(document: ReportDocument, result: AppResult, { job, rows }: WorkerTest): ReportDocument {
  const { limits, leftOut = [], trials = [], status } = result;
  const hasFailed = status === "failed";
  const cells = [
    ...rows
      .filter(({ state }) => !(hasFailed && state === "not applicable"))
      .map((row) => [escapeAndTruncate(row.situation), showOutcome(row)]),
    ...trials.filter(({ round }) => round > 0).map((trial) => [nameTrial(trial), showTrial(trial)]),
  ];
  // An empty first heading omits the rule below it, which leaves a line of the screen for a defect.
  const table: ReportTable = {
    head: ["", "The job's effect"],
    align: ["left", "left"],
    rows: cells,
  };
  const figures = cells.length > 0 ? table : undefined;
  const isStepped = isOnlyStepped(result);
  const untested = {
    id: "untested",
    title: "Not tested",
    notInTerminal: true,
    blocks: leftOut.length > 0 ? [{ list: leftOut }] : [],
  };
  const notes = [...limits.map(({ message }) => `Not guaranteed: ${message}`), ...summarizeUntested(leftOut)];
  return {
    ...document,
    hasSituations: figures !== undefined,
    setting: job && (isStepped || job.calls.length > 0) ? describeJob(job) : document.setting,
    figures,
    sections: [
      ...document.sections
        .filter(({ id }) => !isStepped || id === "steps")
        .map((section) => ({
          ...section,
          explainsDefects: false,
          notInTerminal: !(section.id === "steps" && result.crashSteps?.isPartial),
        })),
      ...(figures ? [untested] : []),
    ],
    terminalSummary: {
      figures: figures ? [{ table }] : [],
      notes: status === "passed" ? notes : [],
      isForEveryVerdict: true,
    },
  };
}

/** Names the first things that were not tested, with the reason for the first, in about two lines. */
function summarizeUntested([first, ...others]: readonly string[]): string[] {
  if (first === undefined) return [];
  const names = others.slice(0, 2).map((item) => item.replace(/ \(.*/s, ""));
  return [
    `Not tested: ${[first, ...names].join("; ")}.${others.length > names.length ? " The report lists the rest." : ""}`,
  ];
}

/** The verdict of a worker test that passed or failed. */
export function workerHeadline({ rows }: WorkerTest, failsWithoutFault: boolean): string {
  const count = (state: string) => rows.filter((row) => row.state === state).length;
  const all = plural(count("passed") + count("failed") + count("not guaranteed"), "situation");
  const excused =
    count("not guaranteed") > 0 ? `, and in ${count("not guaranteed")} more where once is not guaranteed` : "";
  if (count("failed") > 0) return `The job went wrong in ${count("failed")} of ${all}${excused}.`;
  if (failsWithoutFault) return "The job went wrong without any fault.";
  const tolerated = rows.filter(({ state }) => state === "not guaranteed");
  if (tolerated.length === 0) return `The job took effect once in ${count("passed")} of ${all}.`;
  const outcomes = [
    ...new Set(tolerated.map(({ outcome }) => escapeAndTruncate(outcome.replace(/ at step \d+$/, "")))),
  ];
  return `The job was ${outcomes.join(" or ")} in ${tolerated.length} of ${all}, but only where once is not guaranteed.`;
}
