// Explains a first job that had nothing left to do, because the workers process waiting rows when they start.
import pg from "pg";
import type { Databases } from "../../../service/data/data.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { isOnJobId, listQueriedTables, readConditions } from "./job-query.ts";
import { findEmptyQuery, listJobQueries } from "./missing-rows.ts";
import { findSeedFile } from "./seed-file.ts";

/** The ids of PostgreSQL's next transaction when the workers were started, and when the job was added. */
export interface StartUpTransactions {
  from: number;
  until: number;
}

/** Finds a table in which the workers have written a row that the job then asked for by its id. */
async function findWrittenTable(
  deployment: Deployment,
  { from, until }: StartUpTransactions,
): Promise<string | undefined> {
  // A job that found its own row, and then lacked another, has stopped for that reason.
  const empty = findEmptyQuery(deployment);
  const lookups = (empty ? [empty] : listJobQueries(deployment)).flatMap((query) =>
    readConditions(query)
      .filter(isOnJobId)
      .map((condition) => ({ ...condition, table: listQueriedTables(query)[0]! })),
  );
  for (const { table, column, value } of new Map(lookups.map((one) => [`${one.table} ${one.column}`, one])).values()) {
    // A row's xmin is the transaction that last wrote it. The change journal begins only after the start.
    const isWritten = "xmin::text::bigint >= $2 and xmin::text::bigint < $3";
    const query = `select from ${table} where ${pg.escapeIdentifier(column)}::text = $1 and ${isWritten}`;
    if (await findsRow(deployment.data, query, [value, from, until])) return table.replaceAll('"', "");
  }
  return undefined;
}

/** The query fails on a view, on a column of a joined table, and in a database without the table. */
async function findsRow(data: Databases, query: string, values: unknown[]): Promise<boolean> {
  const found = await data.inEachDatabase((database) => database.select(query, values).catch(() => []));
  return found.flat().length > 0;
}

/** Says why the job may have had no effect. Undefined unless the workers changed its row before it was added. */
export async function explainStartUpWork(
  deployment: Deployment,
  transactions: StartUpTransactions,
): Promise<string | undefined> {
  const table = await findWrittenTable(deployment, transactions);
  if (table === undefined) return undefined;
  const seed = findSeedFile(deployment.postgresSetup, deployment.options.cwd);
  return (
    `The workers changed its row in ${table} when they started, before the job was added. ` +
    `If they process all due rows at start-up, make those rows due later${seed.isGiven ? ` in ${seed.name}` : ""}, ` +
    "for example with now() + interval '1 day' instead of now()."
  );
}
