// Detects drift: identical runs that leave different results. It reveals state in the service's memory or on disk, which a database reset does not
// clear.
import { isLongNumber } from "../exact-json.ts";
import { type Outcome, showStatus } from "../outcome.ts";
import { type FieldMasks, findDifferences } from "./compare.ts";
import { listChangedFields } from "./harm.ts";
import { compareAnswers, describeStatus, type JudgeRules } from "./judge.ts";
import { findTimeFields, findVolatileFields, readTimeMs } from "./noise.ts";

type IgnoreRules = Pick<JudgeRules, "ignored" | "noise">;

/** Says how runs of the same requests differ beyond their ids, times and tokens. Undefined if they do not. */
export function findNondeterminism(runs: readonly Outcome[], rules: IgnoreRules): string | undefined {
  const masks = makeMasks(runs, rules);
  const [first, ...others] = runs as [Outcome, ...Outcome[]];
  for (const other of others) {
    const [was, is] = [first, other].map(({ answers }) => answers.map(showStatus).join(", "));
    if (compareAnswers(other, first, describeStatus).length > 0) return `got ${was} in one run, and ${is} in another`;
    const differences = findDifferences(other, first, masks);
    if (differences[0])
      return `left different ${differences[0].source} (${listChangedFields(differences).join(", ")}) in two runs`;
  }
  return undefined;
}

/** The tables whose rows differ between runs of the same requests. */
export function findUnstableTables(runs: readonly Outcome[], rules: IgnoreRules): string[] {
  const masks = makeMasks(runs, rules);
  const differences = runs.slice(1).flatMap((other) => findDifferences(other, runs[0]!, masks));
  return [...new Set(differences.filter(({ source }) => source === "rows").map(({ table }) => table))];
}

function makeMasks(runs: readonly Outcome[], rules: IgnoreRules): FieldMasks {
  // Learn which fields to mask from inserted rows only. Otherwise an update that only some runs make would be masked too.
  const noise = new Set([...findVolatileFields([runs.map(dropPreviousRowVersions)]), ...runs.flatMap(findTimeFields)]);
  for (const field of runs.flatMap(listUpdatedNumericColumns)) noise.delete(field);
  return { noise: new Set([...noise, ...rules.noise]), ignored: rules.ignored };
}

const dropPreviousRowVersions = (outcome: Outcome): Outcome => ({
  ...outcome,
  tables: Object.fromEntries(Object.entries(outcome.tables).map(([name, table]) => [name, { ...table, before: [] }])),
});

/** Numeric columns of updated rows, except timestamps and ids. If one varies between identical runs, the service has hidden state, such as a cached balance. */
function listUpdatedNumericColumns({ tables }: Outcome): string[] {
  const ids = new Set(
    Object.values(tables).flatMap(({ rows, generated = [] }) =>
      rows.flatMap((row) => generated.map((name) => row[name])),
    ),
  );
  const isAmount = (value: unknown) =>
    isLongNumber(value) || (typeof value === "number" && readTimeMs(value) === undefined);
  return Object.entries(tables).flatMap(([name, { rows, before = [] }]) =>
    Object.keys(rows.length === before.length ? (rows[0] ?? {}) : {})
      .filter((column) => rows.every((row) => isAmount(row[column]) && !ids.has(row[column])))
      .map((column) => `${name}.${column}`),
  );
}
