// On warm processes, a reset reaches only the servers. State in memory or on disk shows as drift: equal runs leave different results.
import { isLongNumber } from "../exact-json.ts";
import { type Outcome, showStatus } from "../outcome.ts";
import { findDifferences, type Masks } from "./compare.ts";
import { listChangedFields } from "./harm.ts";
import { compareAnswers, describeStatus, type Rules } from "./judge.ts";
import { findClockFields, learnNoise, readTimeMs } from "./noise.ts";

type DriftRules = Pick<Rules, "ignored" | "noise">;

/** Says how runs of the same requests differ beyond their ids, times and tokens. Undefined: they do not. */
export function findDrift(runs: readonly Outcome[], rules: DriftRules): string | undefined {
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

/** The tables whose rows differ in this way. */
export function findDriftingTables(runs: readonly Outcome[], rules: DriftRules): string[] {
  const masks = makeMasks(runs, rules);
  const differences = runs.slice(1).flatMap((other) => findDifferences(other, runs[0]!, masks));
  return [...new Set(differences.filter(({ source }) => source === "rows").map(({ table }) => table))];
}

function makeMasks(runs: readonly Outcome[], rules: DriftRules): Masks {
  // A row that only some runs change must not pass for noise, so the old rows teach nothing here.
  const noise = new Set([...learnNoise([runs.map(dropOldRows)]), ...runs.flatMap(findClockFields)]);
  for (const field of runs.flatMap(listChangedAmounts)) noise.delete(field);
  return { noise: new Set([...noise, ...rules.noise]), ignored: rules.ignored };
}

const dropOldRows = (outcome: Outcome): Outcome => ({
  ...outcome,
  tables: Object.fromEntries(Object.entries(outcome.tables).map(([name, table]) => [name, { ...table, before: [] }])),
});

/** The numbers of updated rows that are neither times nor new ids. If such a number differs in each run, a cache has kept it. */
function listChangedAmounts({ tables }: Outcome): string[] {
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
