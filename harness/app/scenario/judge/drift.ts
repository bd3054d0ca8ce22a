// On warm processes, a reset reaches only the servers. State in memory or on disk shows as drift: equal runs leave different results.
import type { Outcome } from "../outcome.ts";
import { findDifferences } from "./compare.ts";
import { compareAnswers, describeStatus, type Rules } from "./judge.ts";
import { findClockFields, learnNoise, readTimeMs } from "./noise.ts";

/** Says how runs of the same requests differ beyond their ids, times and tokens. Undefined: they do not. */
export function findDrift(runs: readonly Outcome[], rules: Pick<Rules, "ignored" | "noise">): string | undefined {
  // A row that only some runs change must not pass for noise, so the old rows teach nothing here.
  const noise = new Set([...learnNoise([runs.map(dropOldRows)]), ...runs.flatMap(findClockFields)]);
  for (const field of runs.flatMap(listChangedAmounts)) noise.delete(field);
  const masks = { noise: new Set([...noise, ...rules.noise]), ignored: rules.ignored };
  const [first, ...others] = runs as [Outcome, ...Outcome[]];
  for (const other of others) {
    const [was, is] = [first, other].map(({ answers }) =>
      answers.map(({ status }) => status || "no answer").join(", "),
    );
    if (compareAnswers(other, first, describeStatus).length > 0) return `got ${was} in one run, and ${is} in another`;
    const [difference] = findDifferences(other, first, masks);
    if (difference) return `left different ${difference.source} (${difference.table}) in two runs`;
  }
  return undefined;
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
  const isAmount = (value: unknown) => typeof value === "number" && readTimeMs(value) === undefined;
  return Object.entries(tables).flatMap(([name, { rows, before = [] }]) =>
    Object.keys(rows.length === before.length ? (rows[0] ?? {}) : {})
      .filter((column) => rows.every((row) => isAmount(row[column]) && !ids.has(row[column])))
      .map((column) => `${name}.${column}`),
  );
}
