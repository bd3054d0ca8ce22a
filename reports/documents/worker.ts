// The parts of a report that only the worker test has: what one job did, and a row for each situation.
import { groupBy } from "../../harness/core/collections.ts";
import { type AppResult, isOnlyStepped, type WorkerTest } from "../../harness/results/app-schema.ts";
import type { ReportDocument, ReportTable, TableCell } from "../document.ts";
import { escapeAndTruncate, joinWithAnd, plural } from "../format.ts";

const MAX_NAMES = 4;
const ALL_ROWS = 6;

function listNames(all: readonly string[]): string {
  const names = [...groupBy(all, (name) => name)].map(
    ([name, { length }]) => `${escapeAndTruncate(name, 100)}${length > 1 ? ` (${length} times)` : ""}`,
  );
  return joinWithAnd(
    names.length > MAX_NAMES ? [...names.slice(0, MAX_NAMES), `${names.length - MAX_NAMES} more`] : names,
  );
}

function describeJob({ calls, uncountedCalls, data }: NonNullable<WorkerTest["job"]>): string {
  const sends = calls.length > 0 ? `sends ${listNames(calls)} (stubbed)` : "sends nothing";
  return [
    `One job ${sends}${data.length > 0 ? `, and writes ${listNames(data)}` : ""}.`,
    ...(uncountedCalls.length > 0 ? [`Not counted: ${listNames(uncountedCalls)}.`] : []),
    ...(new Set(calls).size > 1
      ? ['To ignore a host, pass --scenario a file with `export default { ignore: ["HOST"] }`.']
      : []),
  ].join(" ");
}

const describeConditions = (conditions: readonly string[]): string =>
  conditions.length > 0
    ? `, if ${joinWithAnd([...new Set(conditions)].map((one) => escapeAndTruncate(one, 120)))}`
    : "";

function showOutcome({ state, outcome, conditions = [] }: WorkerTest["rows"][number]): TableCell {
  const text = escapeAndTruncate(outcome);
  // A pass that rests on an assumption gets no tick.
  if (state === "passed" && conditions.length > 0) return text + describeConditions(conditions);
  if (state === "passed") return { text: `✓ ${text}`, tone: "good" };
  if (state === "failed") return { text: `✗ ${text}`, tone: "bad" };
  if (state === "not guaranteed") return `${text} (once is not guaranteed)`;
  return text === "" ? state : `${state}: ${text}`;
}

/** Puts the table of situations first. If the run had no timed trial, the terminal shows nothing else. */
export function addWorkerRows(document: ReportDocument, result: AppResult, { job, rows }: WorkerTest): ReportDocument {
  const { limits = [], status } = result;
  const table: ReportTable = {
    head: ["Situation", "The job's effect"],
    align: "ll",
    rows: rows.map((row) => [escapeAndTruncate(row.situation), showOutcome(row)]),
  };
  if (!isOnlyStepped(result)) return { ...document, figures: rows.length > 0 ? table : undefined };
  const notes = [
    ...limits.map(({ message }) => `Not guaranteed: ${message}`),
    `Not tested: ${rows.length < ALL_ROWS ? "the faults that you skipped, " : ""}server outages, and effects in files. The report lists the rest.`,
  ];
  return {
    ...document,
    setting: job ? describeJob(job) : document.setting,
    // Above a defect, the table is as short as it can be.
    figures:
      job && status === "failed"
        ? {
            ...table,
            head: ["", table.head[1]!],
            rows: table.rows.filter((_, at) => rows[at]!.state !== "not applicable"),
          }
        : job && table,
    sections: document.sections
      .filter(({ id }) => id === "steps")
      .map((section) => ({ ...section, explainsDefects: false, notInTerminal: true })),
    terminalSummary: {
      figures: job ? [{ table }] : [],
      notes: status === "passed" ? notes : [],
      isForEveryVerdict: true,
    },
  };
}

/** The verdict of a worker test that passed or failed. */
export function workerHeadline({ rows }: WorkerTest): string {
  const count = (state: string) => rows.filter((row) => row.state === state).length;
  const all = plural(count("passed") + count("failed") + count("not guaranteed"), "situation");
  if (count("failed") > 0) return `The job went wrong in ${count("failed")} of ${all}.`;
  const tolerated = rows.filter(({ state }) => state === "not guaranteed");
  const conditions = describeConditions(rows.flatMap((row) => row.conditions ?? []));
  if (tolerated.length === 0) return `The job took effect once in ${count("passed")} of ${all}${conditions}.`;
  const outcomes = [
    ...new Set(tolerated.map(({ outcome }) => escapeAndTruncate(outcome.replace(/ at step \d+$/, "")))),
  ];
  return `The job was ${outcomes.join(" or ")} in ${tolerated.length} of ${all}, but only where once is not guaranteed.${conditions && ` Otherwise it took effect once${conditions}.`}`;
}
