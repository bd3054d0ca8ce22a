// Reads the schema and rows of the user's PostgreSQL tables, in both real and virtual time.
import type pg from "pg";
import { registerDataSecrets } from "../../core/seen-secrets.ts";
import { IN_USER_SCHEMA, readChanges } from "../../postgres/journal.ts";
import { hasRole } from "../queues/queues.ts";
import { parseJsonLossless } from "./exact-json.ts";
import type { Catalog, Row, Table, Tables } from "./outcome.ts";

type Client = pg.Client | pg.Pool;

// Lists the user's tables as one JSON row. With several rows, the simulator would mistake this for the service
// inspecting its schema, and reset the data more slowly.
const LIST_TABLES_SQL = `SELECT coalesce(json_agg(found ORDER BY name), '[]') AS tables FROM (SELECT c.oid::regclass::text AS name,
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
  ARRAY(SELECT attname::text FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attrelid = c.oid AND attnum > 0 AND (attidentity <> '' OR attgenerated = '' AND pg_get_expr(adbin, adrelid) ~* $1)) AS generated,
  (SELECT attname FROM pg_constraint JOIN pg_attribute ON (attrelid, attnum) = (conrelid, conkey[1])
    WHERE conrelid = c.oid AND contype = 'p' AND cardinality(conkey) = 1) AS key,
  (SELECT json_object_agg(own.attname, json_build_object('table', replace(confrelid::regclass::text, '"', ''), 'column', other.attname))
    FROM pg_constraint JOIN pg_attribute own ON (own.attrelid, own.attnum) = (conrelid, conkey[1])
    JOIN pg_attribute other ON (other.attrelid, other.attnum) = (confrelid, confkey[1])
    WHERE conrelid = c.oid AND contype = 'f' AND cardinality(conkey) = 1) AS links,
  ARRAY(SELECT json_agg(attname) FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY(indkey)
    WHERE indrelid = c.oid AND indisunique AND indpred IS NULL AND indexprs IS NULL GROUP BY indexrelid) AS "uniqueKeys",
  EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'holdfast_rows') AS "hasJournal"
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p') AND NOT relispartition AND ${IN_USER_SCHEMA}) found`;
const GENERATED_COLUMN_DEFAULT_PATTERN = String.raw`(nextval|random|uuid\w*)\(`;

const LIST_VIEWS_AND_FUNCTIONS = `SELECT name, json_agg(nspname) AS schemas FROM (
  SELECT relname::text AS name, nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE ${IN_USER_SCHEMA}
    AND (relhasrules OR relrowsecurity OR relispartition
      OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal AND tgname !~ '^holdfast'))
  UNION SELECT proname::text, nspname FROM pg_proc JOIN pg_namespace n ON n.oid = pronamespace WHERE ${IN_USER_SCHEMA} AND provolatile <> 'i'
  ) named GROUP BY 1 ORDER BY 1`;

const ADVANCE_SEQUENCES = `SELECT count(setval(c.oid, nextval(c.oid) + $1)) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind = 'S' AND ${IN_USER_SCHEMA}`;

export interface TableSchema {
  /** The table name, quoted for use in SQL. */
  name: string;
  columns: string[];
  generated: string[];
  key: string | null;
  links: Table["links"] | null;
  /** The columns of each unique index. */
  uniqueKeys: string[][];
  hasJournal: boolean;
}

const unquoteIdentifier = (name: string): string => name.replaceAll('"', "");
const pickTableMetadata = ({ generated, key, links }: TableSchema) => ({
  generated,
  key: key ?? undefined,
  links: links ?? {},
});

export const listTables = async (client: Client): Promise<TableSchema[]> =>
  (await client.query<{ tables: TableSchema[] }>(LIST_TABLES_SQL, [GENERATED_COLUMN_DEFAULT_PATTERN])).rows[0]!.tables;

export async function readCatalog(client: Client): Promise<Catalog> {
  const tables = (await listTables(client)).map((table) => [
    unquoteIdentifier(table.name),
    { ...pickTableMetadata(table), columns: table.columns, uniqueKeys: table.uniqueKeys },
  ]);
  const { rows } = await client.query<{ name: string; schemas: string[] }>(LIST_VIEWS_AND_FUNCTIONS);
  const ofQueues = rows.filter(({ schemas }) => schemas.every((schema) => hasRole("owns", `${schema}.`)));
  return {
    tables: Object.fromEntries(tables),
    opaque: rows.map(({ name }) => name),
    opaqueOfQueues: ofQueues.map(({ name }) => name),
  };
}

export async function readWholeTables(client: Client, listed: readonly TableSchema[]): Promise<Tables> {
  if (listed.length === 0) return {};
  const lists = listed.map(
    ({ name }, index) => `SELECT ${index} AS index, json_agg("row".*)::text AS rows FROM ${name} "row"`,
  );
  const { rows: lines } = await client.query<{ index: number; rows: string | null }>(lists.join(" UNION ALL "));
  return Object.fromEntries(
    lines.map(({ index, rows }): [string, Table] => [
      unquoteIdentifier(listed[index]!.name),
      {
        source: "rows",
        rows: registerDataSecrets(parseJsonLossless(rows ?? "[]")) as Row[],
        ...pickTableMetadata(listed[index]!),
      },
    ]),
  );
}

/**
 * Reads the rows that have changed since the checkpoint, from the change journal that Holdfast's triggers write.
 * @param names a regular expression of PostgreSQL that selects tables. Default: all
 */
export async function readChangedRows(
  client: Client,
  listed: readonly TableSchema[],
  own?: string,
  names?: string,
): Promise<Tables> {
  const query = readChanges(own, Boolean(names));
  const changes = await client.query<{ name: string; row: string; n: number }>(query, names ? [names] : undefined);
  const tables: Tables = {};
  for (const { name, row: text, n } of changes.rows) {
    const row = registerDataSecrets(parseJsonLossless(text)) as Row;
    if (!Object.hasOwn(tables, unquoteIdentifier(name))) {
      const known = listed.find((table) => table.name === name);
      tables[unquoteIdentifier(name)] = {
        source: "rows",
        rows: [],
        before: [],
        ...(known && pickTableMetadata(known)),
      };
    }
    const { rows, before } = tables[unquoteIdentifier(name)]!;
    for (let copies = Math.abs(n); copies > 0; copies--) (n > 0 ? rows : before!).push(row);
  }
  return tables;
}

/**
 * Advances every PostgreSQL sequence, so that reruns get different ids. Columns that copy an id then differ too, and
 * are recognized as not comparable.
 */
export async function advanceSequences(client: Client, count: number): Promise<void> {
  await client.query(ADVANCE_SEQUENCES, [count]);
}
