// Formats the message of a finding: one line that states the damage, then a diff of the relevant columns.

import { isDeepStrictEqual } from "node:util";
import { groupBy } from "../../core/collections.ts";
import { redactAndTruncate, redactSecrets } from "../../core/secrets.ts";
import { formatCountWithNoun, formatMilliseconds, joinWithAnd } from "../../core/words.ts";
import { elideCommonPrefix } from "../../results/common-start.ts";
import { isFileTable } from "../../service/data/job-files.ts";
import { type Answer, formatStatus, isAccepted, type Outcome, type Row } from "../../service/data/outcome.ts";
import { describeChangedKeys, suggestReadOnly } from "../../service/providers/advice.ts";
import { findProvider } from "../../service/providers/providers.ts";
import {
  deliversJobTwice,
  isRedelivered,
  JOB_PAIR_SCENARIO,
  type ScenarioTrial,
  testsClientRetry,
} from "../../service/scenario/trial.ts";
import { formatRowCells, type RowDiff } from "./compare.ts";
import { isDuplicateExternalCall, type RunVerdict } from "./judge.ts";
import type { SequentialRequestOrder } from "./orders.ts";

const MAX_DIFF_LINES = 8;
const MAX_DIFF_COLUMNS = 5;
const MAX_VALUE_LENGTH = 60;
const MAX_UNCHANGED_COLUMNS_SHOWN = 2;
/** Pairing missing rows with extra rows is quadratic, so only this many candidates per table are considered. */
const MAX_ROW_MATCH_CANDIDATES = 50;
const COUNT_WORDS = ["not at all", "once", "twice", "three times"];
const IDEMPOTENCY_KEY_ADVICE = "Derive the key from a value that exists before the request.";

/** Maps each action to the tables into which it inserts. A table is listed once for each inserted row. */
export type InsertedTablesByAction = Readonly<Record<string, readonly string[]>>;

/** A row that differs between the tested run and the sequential run, or that exists in only one of them. */
interface RowChange {
  /** The row as the tested run left it. If that run lacks the row, this is the expected row instead. */
  row: RowDiff;
  /** The expected version of the row, from the sequential run. Absent if only one of the two runs has the row. */
  expected?: RowDiff;
  columns: string[];
}

interface FailureMessageContext {
  /**
   * For each action, the tables into which it inserts rows when it runs alone. Used to explain a success that stored
   * nothing.
   */
  additions?: InsertedTablesByAction;
  /** How the failure message refers to the background job that the request enqueues. */
  job?: string;
}

export function explainViolation(
  trial: ScenarioTrial,
  seen: Outcome,
  ruling: RunVerdict,
  { additions = {}, job = "the job" }: FailureMessageContext = {},
): string[] {
  const { grade, nearest } = ruling;
  const subject = describeTestedSituation(trial, seen, job);
  if (grade === "blocked") {
    const { answer, waitedMs } = seen.probe!;
    return [
      `${subject} no longer works: it gets ${formatStatuses([answer])}${waitedMs > 0 ? `, even ${formatMilliseconds(waitedMs)} later` : ""}.`,
      "Without the fault, the same call succeeds.",
    ];
  }
  const [reused] = seen.reusedKeys ?? [];
  if (reused && deliversJobTwice(trial)) return [`${subject} sent ${reused} with the same key but other content.`];
  const changes = pairMissingAndExtraRows(nearest.data);
  const harm =
    changes.length > 0
      ? (describeSuccessWithoutRows(
          deliversJobTwice(trial) || trial.scenario === JOB_PAIR_SCENARIO ? [] : seen.answers,
          changes,
          additions,
        ) ?? summariseChanges(changes))
      : `got ${formatStatuses(seen.answers)}. Sequentially, they get ${formatStatuses(nearest.baseline.answers)}`;
  if (trial.mode === "consecutive-jobs") return [`${subject} ${harm}.`];
  const calls = Object.values(seen.tables).filter(({ source }) => source === "calls");
  // If a job repeats its only call, the first sentence and the steps already show the whole difference.
  const isSelfEvident =
    deliversJobTwice(trial) &&
    calls.length === 1 &&
    !calls[0]!.idempotencyKeys &&
    changes.length > 0 &&
    changes.every(({ row, expected }) => !expected && isDuplicateExternalCall(row));
  if (isSelfEvident) return [`${subject} ${harm}.`];
  // The same holds for the one wrong value of a Redis key that the sentence names.
  const [{ row, columns = [] } = {}, other] = changes;
  if (
    deliversJobTwice(trial) &&
    !other &&
    columns.length === 1 &&
    row?.table === `Redis ${row?.cells.key?.slice(1, -1)}`
  )
    return [`${subject} ${harm}.`, ...suggestNextSteps(trial, changes, ruling)];
  const changedKeys = findChangedKeys(seen, nearest.data);
  return [
    `${subject} ${harm}.`,
    ...(testsClientRetry(trial) ? [describeRetries(seen.answers, ruling)] : []),
    `+ marks this run, and - marks ${deliversJobTwice(trial) ? "one delivery" : `the closest sequential run (${describeSequentialOrder(nearest.order)})`}:`,
    ...describeDifferences([...nearest.data, ...nearest.statuses]),
    ...(changedKeys ? [describeChangedKeys(changedKeys)] : []),
    ...(changedKeys && !deliversJobTwice(trial) ? [IDEMPOTENCY_KEY_ADVICE] : []),
    ...(testsClientRetry(trial) ? describeMissingEffects(ruling) : []),
    ...suggestNextSteps(trial, changes, ruling),
  ];
}

/** The idempotency keys of a call and its repeat. Undefined unless a call was repeated, each time with a key. */
export function findChangedKeys({ tables }: Outcome, differences: readonly RowDiff[]): string[] | undefined {
  const repeat = differences.find((row) => isDuplicateExternalCall(row) && tables[row.table]?.idempotencyKeys);
  if (!repeat) return undefined;
  const { rows, idempotencyKeys: keys = [] } = tables[repeat.table]!;
  const listKeysOf = (call: Row) => keys.filter((_, at) => isDeepStrictEqual(rows[at], call));
  // If a field such as a time varies, no two calls are equal, and any of the keys may be the repeat's.
  const changed = [...new Set(rows.map(listKeysOf).find(({ length }) => length > 1) ?? keys)];
  return changed.length > 1 ? changed : undefined;
}

/**
 * Describes a request that reported success but inserted none of its rows. Returns undefined for any other difference.
 */
function describeSuccessWithoutRows(
  answers: readonly Answer[],
  changes: readonly RowChange[],
  additions: InsertedTablesByAction,
): string | undefined {
  if (!changes.every(({ row, expected }) => row.source === "rows" && !row.isExtra && !expected)) return undefined;
  const missing = [...groupBy(changes, ({ row }) => row.table)];
  const successes = answers.filter(isAccepted);
  const addsThem = ({ action }: Answer) =>
    missing.every(([table, rows]) => additions[action]?.filter((name) => name === table).length === rows.length);
  if (!successes.some(addsThem)) return undefined;
  const tables = joinWithAnd(missing.map(([table]) => table).slice(0, MAX_DIFF_LINES));
  return `got ${formatStatuses(answers)}, but ${successes.length > 1 ? "one" : "the"} success stored nothing in ${tables}`;
}

function describeTestedSituation(
  { scenario, mode, actions: [first, second], failingHost }: ScenarioTrial,
  { finalError }: Outcome,
  job: string,
): string {
  if (mode === "redelivered") return `Two workers ran ${job} concurrently, and`;
  if (mode === "claimed-together") return `Two workers claimed ${job} at the same time, and`;
  if (mode === "redelivered-and-killed")
    return `One worker ${finalError === undefined ? "skipped" : "failed"} ${job}, and the worker that was running it died. As a result, the job`;
  if (isRedelivered({ mode })) return `Redelivered after it finished, ${job}`;
  if (mode === "consecutive-jobs") return "After the first job, a different job";
  if (mode.startsWith("overlapping")) return "When two different jobs overlapped, they";
  if (mode === "jobs-in-one-worker") return "When one worker ran two jobs concurrently, they";
  if (mode === "overtaken" && scenario === JOB_PAIR_SCENARIO)
    return "When it ran before its producer had finished, the job";
  if (mode === "overtaken") return `When its job ran before the request had finished, ${first}`;
  if (mode === "retried") return `After a fault, ${first}`;
  if (mode === "refused") return `After an error from ${failingHost}, ${first}`;
  if (mode === "twice") return `A second call of ${first}, which is listed as idempotent,`;
  if (mode === "early-callback") return `When its callback arrived before the provider's response, ${first}`;
  if (mode === "double-callback") return `When its callback was delivered twice, ${first}`;
  return first === second ? `Two concurrent calls of ${first}` : `Concurrent calls of ${first} and ${second}`;
}

const formatStatuses = (answers: readonly Answer[], between = " and "): string =>
  answers.map(formatStatus).join(between);

/**
 * Explains a retried request in a failure message: the status of each attempt, and how many times the request may
 * therefore have taken effect.
 */
function describeRetries(tries: readonly Answer[], { comparisons }: RunVerdict): string {
  const counts = COUNT_WORDS.filter((_, calls) => comparisons.some(({ order }) => order.actions.length === calls));
  const allowed = new Intl.ListFormat("en-GB", { type: "disjunction" }).format(counts);
  return `It got ${formatStatuses(tries, ", then ")}. The data must therefore be the same as after calling it ${allowed} without a fault.`;
}

/**
 * Describes what a half-finished request failed to do. This is needed when the diff is against a run with no request,
 * and so shows only what it did do.
 */
function describeMissingEffects({ nearest, comparisons }: RunVerdict): string[] {
  const whole = comparisons.find(({ order }) => order.actions.length === 1);
  if (nearest.order.actions.length > 0 || !whole) return [];
  return [`Compared with a complete call, it ${summariseChanges(pairMissingAndExtraRows(whole.data))}.`];
}

export function describeSequentialOrder({ actions }: SequentialRequestOrder): string {
  return actions.length === 0 ? "no request at all" : actions.join(", then ") + (actions.length === 1 ? " alone" : "");
}

/**
 * Pairs each missing row with the most similar extra row of the same table, so that the diff can show them as one
 * changed row.
 */
function pairMissingAndExtraRows(differences: readonly RowDiff[]): RowChange[] {
  return [...groupBy(differences, ({ table }) => table).values()].flatMap((rows) => {
    const extras = rows.filter(({ isExtra }) => isExtra);
    const changes = rows
      .filter(({ isExtra }) => !isExtra)
      .map((expected): RowChange => {
        const [best] = extras
          .slice(0, MAX_ROW_MATCH_CANDIDATES)
          .map((row) => ({ row, expected, columns: findUnequalColumns(row, expected) }))
          .sort((a, b) => a.columns.length - b.columns.length);
        if (best) extras.splice(extras.indexOf(best.row), 1);
        return best ?? { row: expected, columns: [] };
      });
    return [...changes, ...extras.map((row) => ({ row, columns: [] }))];
  });
}

/** Names the differing tables and columns, in the syntax of the scenario's `ignore` option. */
export function listChangedFields(differences: readonly RowDiff[]): string[] {
  const names = pairMissingAndExtraRows(differences).flatMap(({ row: { table, source }, columns }) =>
    source === "rows" && columns.length > 0 ? columns.map((column) => `${table}.${column}`) : table,
  );
  return [...new Set(names)].slice(0, MAX_DIFF_COLUMNS);
}

const findUnequalColumns = (row: RowDiff, other: RowDiff): string[] =>
  Object.keys(row.cells).filter((column) => row.cells[column] !== other.cells[column]);

/** Summarizes the wrong data in one clause. Wrong external calls are named first, because they cannot be undone. */
function summariseChanges(changes: readonly RowChange[]): string {
  const rank = ({ row, expected }: RowChange) => (row.source === "calls" ? 0 : expected ? 2 : row.isRepeat ? 1 : 3);
  const sorted = changes.toSorted((a, b) => rank(a) - rank(b));
  const tables = [...groupBy(sorted, ({ row }) => row.table).values()];
  // If duplicate rows are the only damage, name every affected table. The usual summary names just two, which might
  // both be audit logs.
  const doubled = tables.filter(([first]) => rank(first!) === 1).map(([first]) => first!.row.table);
  if (doubled.length > 1 && doubled.length === tables.length)
    return `stored the same row twice in ${joinWithAnd(doubled.slice(0, MAX_DIFF_LINES))}`;
  return tables.slice(0, 2).map(describeChanges).join(", and ");
}

function describeChanges(changes: readonly RowChange[]): string {
  const [{ row, expected, columns }] = changes as [RowChange];
  const { table, source, isExtra, isRepeat } = row;
  if (isFileTable(table) && isExtra) return `wrote to the ${table} again`;
  if (expected) {
    const read = ({ cells }: RowDiff) => redactSecrets(cells[columns[0]!] ?? "nothing");
    const values = elideCommonPrefix(read(row), read(expected), MAX_VALUE_LENGTH);
    const [is, should] = values.map((value) => redactAndTruncate(value, MAX_VALUE_LENGTH));
    if (source === "reads" && table !== "observe") return `left ${table} at ${is} instead of ${should}`;
    if (source === "reads") return `made a later read give ${is} instead of ${should}`;
    if (source === "calls") return `sent ${table} with ${is} instead of ${should}`;
    return `left ${table}.${columns[0]} at ${is} instead of ${should}`;
  }
  const unpaired = changes.flatMap((change) => (change.expected ? [] : change.row));
  if (source === "calls") return isExtra ? describeExtraCalls(unpaired) : `omitted ${table}`;
  if (isRepeat) return `stored the same row twice in ${table}`;
  return `left ${formatCountWithNoun(unpaired.length, "row")} too ${isExtra ? "many" : "few"} in ${table}`;
}

/** Only a call with the content of an expected one is a repeat. An effect without a host has no content to compare. */
function describeExtraCalls(calls: readonly RowDiff[]): string {
  const { table } = calls[0]!;
  const repeats = calls.filter(({ isRepeat, host }) => isRepeat || host === undefined).length;
  if (repeats > 0) return `sent ${table} ${COUNT_WORDS[repeats] ?? `${repeats} times`} too often`;
  return `sent an extra ${table}${calls.length > 1 ? ` ${COUNT_WORDS[calls.length] ?? `${calls.length} times`}` : ""}`;
}

export function describeDifferences(differences: readonly RowDiff[]): string[] {
  const lines = pairMissingAndExtraRows(differences).flatMap(({ row, expected, columns }) => {
    const telling = Object.keys(row.cells).filter(
      (column) => !/^(\*|null|""|0|false)$|\(…\)$/.test(row.cells[column]!),
    );
    // Show a few unchanged columns too, so that the reader can identify the row.
    const labels = telling.filter((column) => !columns.includes(column)).slice(0, MAX_UNCHANGED_COLUMNS_SHOWN);
    const all = Object.keys(row.cells);
    const shown = expected
      ? [...labels, ...columns]
      : all.length <= MAX_DIFF_COLUMNS
        ? all
        : telling.slice(0, MAX_DIFF_COLUMNS);
    return [...(expected ? [expected] : []), row].map(({ table, cells, text, isExtra }) => {
      const kept = Object.entries(cells).filter(([column]) => shown.includes(column));
      return redactAndTruncate(
        `${isExtra ? "+" : "-"} ${table}: ${formatRowCells(Object.fromEntries(kept)) || text}`,
        240,
      );
    });
  });
  return lines.length > MAX_DIFF_LINES
    ? [...lines.slice(0, MAX_DIFF_LINES), `and ${lines.length - MAX_DIFF_LINES} more`]
    : lines;
}

/**
 * Suggests `ignore` entries where a difference may be harmless (a log table, an attempt counter). Only the user can
 * decide that.
 */
function suggestNextSteps(
  trial: ScenarioTrial,
  changes: readonly RowChange[],
  { comparisons, nearest }: RunVerdict,
): string[] {
  const [first] = changes;
  if (!first || trial.scenario === JOB_PAIR_SCENARIO) return [];
  const { table, host } = first.row;
  const advice: string[] = [];
  // The test of a job needs no scenario file, so its user may not have one.
  const ignore = (name: string) =>
    deliversJobTwice(trial)
      ? `pass --scenario a file with: export default { ignore: ["${name}"] }`
      : `add to your scenario: ignore: ["${name}"]`;
  // Decide whether extra rows mean that the request ran twice. If the diff is against a run with no request, they come
  // from a half-finished request instead.
  const isRepeated = trial.actions.length === 1 && nearest.order.actions.length > 0;
  if (testsClientRetry(trial) && comparisons.some(({ data }) => data.every(isDuplicateExternalCall)))
    advice.push(
      "Send the same Idempotency-Key with each retry. If duplicate calls to the external service are acceptable, add --guarantee at-least-once.",
    );
  const hasOwnHint = deliversJobTwice(trial) && suggestReadOnly([table]).length > 0;
  if (host !== undefined && !findProvider(host) && !hasOwnHint && changes.every(({ row }) => row.host === host))
    advice.push(`That is a bug, unless ${host} only collects logs or metrics. In that case, ${ignore(host)}`);
  if (isFileTable(table))
    advice.push(
      `If that file is only a log or a cache, pass --scenario a file with: export default { ignore: ["${table}"] }`,
    );
  if (!isRepeated || !changes.every(({ row }) => row.table === table && row.source === "rows")) return advice;
  const isOnlyAddedTo = !nearest.baseline.tables[table]?.before?.length;
  if (isOnlyAddedTo && changes.every(({ row, expected }) => row.isExtra && !expected))
    advice.push(`That is a bug, unless ${table} is only a log. For a log, ${ignore(table)}`);
  const [column] = first.columns;
  const countsTries = ({ row, expected, columns }: RowChange) =>
    columns.join() === column && [1, 2].includes(Number(row.cells[column!]) - Number(expected?.cells[column!]));
  if (changes.every(countsTries))
    advice.push(`That is a bug, unless the column counts attempts. In that case, ${ignore(`${table}.${column}`)}`);
  return advice;
}
