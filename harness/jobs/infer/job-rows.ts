// Matches SQL statements to jobs. A row contains many numbers, so the job id column is found by comparing rows with the
// ids in the jobs' side effects.
import type { HistoryEvent } from "../../contracts/history.ts";
import { kindOf, wordsOf } from "../record/redis-commands.ts";
import { type SentStatement, tablesOf } from "../record/statements.ts";

export interface JobRows {
  /** The names of the jobs that workers fetched from tables. */
  fetched: string[];
  /** Lists the statements that concern a job. `gets` marks those that delivered it to a worker. */
  about(job: string): { statement: SentStatement; gets: boolean }[];
}

type Effect = Pick<HistoryEvent, "worker" | "atNs">;

interface FetchedRow {
  statement: SentStatement;
  row: readonly string[];
}

/**
 * A queue row that a worker fetched, with its job's id and the unique cell values (`ids`), such as its primary key, by
 * which later statements may refer to it.
 */
type FetchedJobRow = FetchedRow & { job: string; ids: string[] };

export const listTextAndItsWords = (text: string): string[] => [...new Set([text, ...wordsOf(text)])];

/**
 * Finds the table rows that hold each job. `effects` maps each job's id, as it appears in SQL, to the job's side
 * effect.
 */
export function findJobRows(statements: readonly SentStatement[], effects: ReadonlyMap<string, Effect>): JobRows {
  const kinds = [...Map.groupBy(statements, kindOf).values()];
  const sent = new Map(kinds.flatMap(listParameterWords));
  const sends = (statement: SentStatement, word: string) => sent.get(statement)?.has(word) === true;
  const fetches = kinds
    .flatMap((same) => matchRowsToJobs(same, effects))
    .filter((one) => !sends(one.statement, one.job));
  return {
    fetched: [...new Set(fetches.map(({ job }) => job))],
    about(job) {
      const own = fetches.filter((fetch) => fetch.job === job);
      function isNamedIn(statement: SentStatement): boolean {
        const ofTable = own.filter((fetch) =>
          tablesOf(fetch.statement).some((one) => tablesOf(statement).includes(one)),
        );
        // Match statements on the queue's table by row id, and others by job number. In that table, one job's number
        // may equal another job's row id.
        if (ofTable.length === 0) return sends(statement, job);
        return ofTable.some(({ ids }) => ids.some((id) => sends(statement, id)));
      }
      // Compare statements by the identity of their `commands` array. A COMMIT holds copies of its transaction's
      // statements, and only that array is shared.
      const getting = new Set(own.map(({ statement }) => statement.commands));
      const naming = new Set(statements.filter(isNamedIn).map(({ commands }) => commands));
      return statements.flatMap((statement) => {
        const all = [statement, ...statement.parts].map(({ commands }) => commands);
        const gets = all.some((commands) => getting.has(commands));
        return gets || all.some((commands) => naming.has(commands)) ? [{ statement, gets }] : [];
      });
    },
  };
}

/**
 * Lists the words in each statement's values. Values that all the statements share, such as a LIMIT, are skipped,
 * because they cannot identify a job.
 */
function listParameterWords(same: readonly SentStatement[]): [SentStatement, Set<string>][] {
  const values = same.map(({ commands }) => commands.flatMap((command) => command.values));
  const isConstant = values[0]!.map((value, at) => same.length > 1 && values.every((other) => other[at] === value));
  return same.map((one, index) => [
    one,
    new Set(values[index]!.filter((_, at) => !isConstant[at]).flatMap(listTextAndItsWords)),
  ]);
}

/**
 * Lists a row's cells and the words in them as candidates for the job id. Each is labelled by its column and preceding
 * word, such as a JSON key.
 */
const listWordPositions = ({ row }: FetchedRow): { place: string; word: string }[] =>
  row.flatMap((cell, column) => {
    const words = wordsOf(cell);
    const inner = words.map((word, at) => ({ place: `${column} ${words[at - 1]?.replace(/.*\d.*/, "#")}`, word }));
    return [{ place: `${column}`, word: cell }, ...(words.length > 1 ? inner : [])];
  });

/**
 * Labels each fetched row with its job id. The id column is the one whose values best match the ids in later side
 * effects.
 */
function matchRowsToJobs(same: readonly SentStatement[], effects: ReadonlyMap<string, Effect>): FetchedJobRow[] {
  const fetches = same.flatMap((statement) => statement.rows.map((row) => ({ statement, row })));
  const hits = fetches.flatMap((fetch) =>
    listWordPositions(fetch).filter(({ word }) => {
      const effect = effects.get(word);
      return effect && effect.atNs > fetch.statement.atNs && [0, fetch.statement.worker].includes(effect.worker);
    }),
  );
  // Choose the column whose values match the most job ids. On a tie, prefer the later column, because a serial primary
  // key usually comes first and may match by chance.
  const [best] = [...Map.groupBy(hits, ({ place }) => place)]
    .map(([place, all]) => ({ place, jobs: new Set(all.map(({ word }) => word)).size }))
    .sort((a, b) => b.jobs - a.jobs || Number.parseInt(b.place, 10) - Number.parseInt(a.place, 10));
  if (!best || 2 * best.jobs < effects.size) return [];
  const named = fetches.flatMap((fetch) => {
    const job = listWordPositions(fetch).find(({ place }) => place === best.place)?.word;
    return job ? [{ ...fetch, job }] : [];
  });
  const jobs = new Set(named.map(({ job }) => job)).size;
  const isUnique = named[0]?.row.map((_, column) => new Set(named.map(({ row }) => row[column])).size >= jobs) ?? [];
  const idsIn = (row: readonly string[]) => {
    const cells = row.filter((_, column) => isUnique[column]);
    const number = cells.find((cell) => /^\d+$/.test(cell));
    return cells.filter((cell) => cell === number || /\D/.test(cell));
  };
  return named.map((fetch) => ({ ...fetch, ids: idsIn(fetch.row) }));
}
