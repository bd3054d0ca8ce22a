import pg from "pg";
import type { Scene } from "../../simulation/scene/scene.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { Row, Table } from "./outcome.ts";

/** The run looks into PostgreSQL by this name, so that its statements stay out of the timeline. */
const ADMIN_HOST = "holdfast-rows";

// Both statements about the catalog answer with one row. More would count as a program's list of tables, and each reset would copy the database.
const LIST_TABLES = `SELECT coalesce(json_agg(found ORDER BY name), '[]') AS tables FROM (SELECT c.oid::regclass::text AS name,
  ARRAY(SELECT attname::text FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attrelid = c.oid AND attnum > 0 AND (attidentity <> '' OR attgenerated = '' AND pg_get_expr(adbin, adrelid) ~* $1)) AS generated,
  (SELECT attname FROM pg_constraint JOIN pg_attribute ON (attrelid, attnum) = (conrelid, conkey[1])
    WHERE conrelid = c.oid AND contype = 'p' AND cardinality(conkey) = 1) AS key,
  (SELECT json_object_agg(own.attname, json_build_object('table', replace(confrelid::regclass::text, '"', ''), 'column', other.attname))
    FROM pg_constraint JOIN pg_attribute own ON (own.attrelid, own.attnum) = (conrelid, conkey[1])
    JOIN pg_attribute other ON (other.attrelid, other.attnum) = (confrelid, confkey[1])
    WHERE conrelid = c.oid AND contype = 'f' AND cardinality(conkey) = 1) AS links
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$|holdfast)') found`;
const GENERATES = String.raw`(nextval|now|random|_timestamp|uuid\w*)\(|current_(timestamp|date|time)|localtime`;

const SKIP_IDS = `SELECT count(setval(oid, nextval(oid) + $1)) FROM pg_class WHERE relkind = 'S' AND relnamespace::regnamespace::text !~ '^(pg_|holdfast)'`;

interface ListedTable {
  name: string;
  generated: string[];
  key: string | null;
  links: Table["links"] | null;
}

/** Reads the rows of all tables. Without PostgreSQL there are none. */
export function readTables(scene: Scene): Promise<Record<string, Table> | undefined> {
  return withDatabase(scene, async (client) => {
    const found = (await client.query<{ tables: ListedTable[] }>(LIST_TABLES, [GENERATES])).rows[0]!.tables;
    if (found.length === 0) return {};
    const lists = found.map(
      ({ name }, index) => `SELECT ${index} AS index, json_agg("row".*) AS rows FROM ${name} "row"`,
    );
    const { rows: lines } = await client.query<{ index: number; rows: Row[] | null }>(lists.join(" UNION ALL "));
    return Object.fromEntries(
      lines.map(({ index, rows }): [string, Table] => {
        const { name, generated, key, links } = found[index]!;
        return [
          name.replaceAll('"', ""),
          { source: "rows", rows: rows ?? [], generated, key: key ?? undefined, links: links ?? {} },
        ];
      }),
    );
  });
}

/** Lets every sequence skip some numbers, as a rollback does. So the columns that copy such a number show as noise. */
export async function skipIds(scene: Scene, count: number): Promise<void> {
  await withDatabase(scene, (client) => client.query(SKIP_IDS, [count]));
}

async function withDatabase<Result>(
  scene: Scene,
  work: (client: pg.Client) => Promise<Result>,
): Promise<Result | undefined> {
  const { postgres } = scene.stage;
  if (!postgres) return undefined;
  scene.switchboard.services.set(ADMIN_HOST, (wire) => postgres.accept(wire, TEST, 0));
  const client = new pg.Client({ host: ADMIN_HOST, ssl: false }).on("error", () => {});
  await client.connect();
  return await work(client).finally(() => client.end());
}
