// Finds out which statements are about which job. A row has many numbers, so the effects must show the column that names its job.
import type { HistoryEvent } from "../../contracts/history.ts";
import { groupBy } from "../../core/collections.ts";
import { kindOf, wordsOf } from "../record/redis-commands.ts";
import { type SentStatement, tablesOf } from "../record/statements.ts";

export interface JobRows {
  /** The names of the jobs that workers got as rows. */
  fetched: string[];
  /** The statements about a job. `gets`: this one gave the job to its worker. */
  about(job: string): { statement: SentStatement; gets: boolean }[];
}

type Effect = Pick<HistoryEvent, "worker" | "atNs">;

interface Fetch {
  statement: SentStatement;
  row: readonly string[];
}

/** `ids` are the cells by which later statements may name the job. */
type NamedFetch = Fetch & { job: string; ids: string[] };

export const withWords = (text: string): string[] => [...new Set([text, ...wordsOf(text)])];

/** @param effects by the names that their jobs have in statements */
export function findJobRows(statements: readonly SentStatement[], effects: ReadonlyMap<string, Effect>): JobRows {
  const kinds = [...groupBy(statements, kindOf).values()];
  const sent = new Map(kinds.flatMap(listSentWords));
  const sends = (statement: SentStatement, word: string) => sent.get(statement)?.has(word) === true;
  const fetches = kinds.flatMap((same) => nameRows(same, effects)).filter((one) => !sends(one.statement, one.job));
  return {
    fetched: [...new Set(fetches.map(({ job }) => job))],
    about(job) {
      const own = fetches.filter((fetch) => fetch.job === job);
      function isNamedIn(statement: SentStatement): boolean {
        const ofTable = own.filter((fetch) =>
          tablesOf(fetch.statement).some((one) => tablesOf(statement).includes(one)),
        );
        // Match by row id in the queue's table, because one job's number may equal another job's id.
        if (ofTable.length === 0) return sends(statement, job);
        return ofTable.some(({ ids }) => ids.some((id) => sends(statement, id)));
      }
      // Compare by `commands`: a COMMIT holds copies of its statements, and the copies share that array.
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

/** The words in the values of statements of one kind. A value that all of them have, such as that of LIMIT, names no job. */
function listSentWords(same: readonly SentStatement[]): [SentStatement, Set<string>][] {
  const values = same.map(({ commands }) => commands.flatMap((command) => command.values));
  const isConstant = values[0]!.map((value, at) => same.length > 1 && values.every((other) => other[at] === value));
  return same.map((one, index) => [one, new Set(values[index]!.filter((_, at) => !isConstant[at]).flatMap(withWords))]);
}

/** Each cell and each word of a row, with its place: the column, and the word before it. */
const listPlaces = ({ row }: Fetch): { place: string; word: string }[] =>
  row.flatMap((cell, column) => {
    const words = wordsOf(cell);
    const inner = words.map((word, at) => ({ place: `${column} ${words[at - 1]?.replace(/.*\d.*/, "#")}`, word }));
    return [{ place: `${column}`, word: cell }, ...(words.length > 1 ? inner : [])];
  });

/** Finds the column that holds the job name, as the one whose values best match later effects, and labels each row with it. */
function nameRows(same: readonly SentStatement[], effects: ReadonlyMap<string, Effect>): NamedFetch[] {
  const fetches = same.flatMap((statement) => statement.rows.map((row) => ({ statement, row })));
  const hits = fetches.flatMap((fetch) =>
    listPlaces(fetch).filter(({ word }) => {
      const effect = effects.get(word);
      return effect && effect.atNs > fetch.statement.atNs && [0, fetch.statement.worker].includes(effect.worker);
    }),
  );
  // On a tie, prefer the later column: a serial id usually comes first, and may match the job names by chance.
  const [best] = [...groupBy(hits, ({ place }) => place)]
    .map(([place, all]) => ({ place, jobs: new Set(all.map(({ word }) => word)).size }))
    .sort((a, b) => b.jobs - a.jobs || Number.parseInt(b.place, 10) - Number.parseInt(a.place, 10));
  if (!best || 2 * best.jobs < effects.size) return [];
  const named = fetches.flatMap((fetch) => {
    const job = listPlaces(fetch).find(({ place }) => place === best.place)?.word;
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
