// Detects drift: identical runs that leave different results. It reveals state in the service's memory or on disk,
// which a database reset does not clear.
import { isLongNumberString } from "../../service/data/exact-json.ts";
import { formatStatus, type Outcome } from "../../service/data/outcome.ts";
import { type FieldMasks, findDifferences } from "./compare.ts";
import { listChangedFields } from "./harm.ts";
import { type ComparisonRules, describeStatus, diffResponses } from "./judge.ts";
import { findTimestampFields, findVolatileFields, parseTimestampMs } from "./noise.ts";

type IgnoreRules = Pick<ComparisonRules, "ignored" | "noise">;

export interface Drift {
  /** How the runs differ, as the rest of a sentence whose subject is the action. */
  message: string;
  /** The columns or tables that differ, as `ignore` names them. */
  columns?: string[];
}

/**
 * Describes how runs of the same requests differ, ignoring ids, timestamps and tokens. Returns undefined if the runs
 * agree.
 */
export function findNondeterminism(runs: readonly Outcome[], rules: IgnoreRules): Drift | undefined {
  const masks = buildFieldMasks(runs, rules);
  const [first, ...others] = runs as [Outcome, ...Outcome[]];
  for (const other of others) {
    const [was, is] = [first, other].map(({ answers }) => answers.map(formatStatus).join(", "));
    if (diffResponses(other, first, describeStatus).length > 0)
      return { message: `got ${was} in one run, and ${is} in another` };
    const differences = findDifferences(other, first, masks);
    if (!differences[0]) continue;
    const message = `left different ${differences[0].source} (${listChangedFields(differences).join(", ")}) in two runs`;
    return differences.every(({ source }) => source === "rows")
      ? { message, columns: listChangedFields(differences) }
      : { message };
  }
  return undefined;
}

/** The tables whose rows differ between runs of the same requests. */
export function findUnstableTables(runs: readonly Outcome[], rules: IgnoreRules): string[] {
  const masks = buildFieldMasks(runs, rules);
  const differences = runs.slice(1).flatMap((other) => findDifferences(other, runs[0]!, masks));
  return [...new Set(differences.filter(({ source }) => source === "rows").map(({ table }) => table))];
}

function buildFieldMasks(runs: readonly Outcome[], rules: IgnoreRules): FieldMasks {
  // Detect always-varying fields (ids, timestamps) from new row versions only. Otherwise an update that only some runs
  // make would be ignored as one of them.
  const noise = new Set([
    ...findVolatileFields([runs.map(dropPreviousRowVersions)]),
    ...runs.flatMap(findTimestampFields),
  ]);
  for (const field of runs.flatMap(listUpdatedNumericColumns)) noise.delete(field);
  return { noise: new Set([...noise, ...rules.noise]), ignored: rules.ignored };
}

const dropPreviousRowVersions = (outcome: Outcome): Outcome => ({
  ...outcome,
  tables: Object.fromEntries(Object.entries(outcome.tables).map(([name, table]) => [name, { ...table, before: [] }])),
});

/**
 * Lists the numeric columns of updated rows, except timestamps and ids. If one varies between identical runs, the
 * service keeps state in memory, such as a cached balance.
 */
function listUpdatedNumericColumns({ tables }: Outcome): string[] {
  const ids = new Set(
    Object.values(tables).flatMap(({ rows, generated = [] }) =>
      rows.flatMap((row) => generated.map((name) => row[name])),
    ),
  );
  const isAmount = (value: unknown) =>
    isLongNumberString(value) || (typeof value === "number" && parseTimestampMs(value) === undefined);
  return Object.entries(tables).flatMap(([name, { rows, before = [] }]) =>
    Object.keys(rows.length === before.length ? (rows[0] ?? {}) : {})
      .filter((column) => rows.every((row) => isAmount(row[column]) && !ids.has(row[column])))
      .map((column) => `${name}.${column}`),
  );
}
