// Takes and restores checkpoints of one PostgreSQL database, using a journal of its changed rows.
import { isDeepStrictEqual } from "node:util";
import pg from "pg";
import {
  BEGIN_CHECKPOINTS,
  type Digest,
  findUnequalTables,
  HAS_CHECKPOINTS,
  JOURNAL_PREFIX,
  MAKE_CHECKPOINT,
  RAISE_SEQUENCES,
  READ_DIGEST,
  RESTORE_CHECKPOINT,
} from "../../postgres/checkpoints.ts";
import { beginRowPause, endRowPause, prepareRowPause } from "../../postgres/row-pause.ts";
import { listTables, readCatalog, readChangedRows, type TableSchema } from "./database.ts";
import { parseJsonLossless } from "./exact-json.ts";
import type { Catalog, Row, Table, Tables } from "./outcome.ts";

/** Terminates sessions with uncommitted writes, whose locks would block a restore. */
const TERMINATE_WRITERS_SQL = `select pg_terminate_backend(pid) from pg_stat_activity
  where backend_xid is not null and pid <> pg_backend_pid() and backend_type = 'client backend'`;
const LOCK_ERROR_CODES = ["55P03", "40P01"];
const CONSTRAINT_ERROR_CLASS = "23";
const MAX_RESTORE_TRIES = 5;
/**
 * Idle connections close after this time, because DROP DATABASE and CREATE DATABASE … TEMPLATE wait only 5 s for other
 * sessions.
 */
const IDLE_DISCONNECT_MS = 3_000;
const PG_OPTIONS = "-c lock_timeout=2s -c statement_timeout=0 -c search_path=public";

/** A row that was inserted (`n` > 0) or deleted (`n` < 0). */
export interface JournalRow {
  /** The schema-qualified table name, quoted for use in SQL. */
  table: string;
  /** The table name for reports. Partitions use the name of their parent table. */
  name: string;
  text: string;
  json: string;
  n: number;
}

/** A row as one commit left it. */
export interface RowVersion extends JournalRow {
  /** The columns that can be written, which excludes generated ones. */
  values: Row;
  primaryKey: string[];
}

const LIST_WRITABLE_COLUMNS_SQL = `select attname as name, attnum = any(conkey) as is_key from pg_attribute
  left join pg_constraint on conrelid = attrelid and contype = 'p'
  where attrelid = $1::regclass and attnum > 0 and not attisdropped and attgenerated = ''`;

const LIST_ENTRIES_IN_ORDER_SQL = `select xmin::text as transaction, row_text as text, row_json as json, sign as n
  from ${JOURNAL_PREFIX}journal where t = $1 order by xmin::text::bigint, cmin::text::bigint`;

const LIST_ROW_CHANGES_SQL = `select t as table, replace(coalesce(pg_partition_root(to_regclass(t)), to_regclass(t))::text, '"', '') as name,
  row_text as text, row_json as json, sum(sign)::int as n from ${JOURNAL_PREFIX}journal group by t, row_text, row_json having sum(sign) <> 0`;

const APPLY_ROW_CHANGES_SQL = `select set_config('session_replication_role', 'replica', true), set_config('lock_timeout', '200ms', true),
  ${JOURNAL_PREFIX}apply_changes($1::regclass, $2::text[], $3::text[], array(select -greatest(n, 0) from unnest($4::bigint[]) n)),
  ${JOURNAL_PREFIX}apply_changes($1::regclass, $2::text[], $3::text[], $4::bigint[])`;

/** The condition that selects the rows of `TABLE r` whose texts are in $1. */
const matchRows = (table: string): string => `(r.*)::text in (select (x::${table})::text from unnest($1::text[]) x)`;

/** Opens a single connection that reconnects if the tests terminate its session. */
export const openConnection = (address: pg.ClientConfig): pg.Pool =>
  new pg.Pool({ ...address, max: 1, idleTimeoutMillis: IDLE_DISCONNECT_MS, options: PG_OPTIONS }).on("error", () => {});

export class JournaledDatabase {
  /** Prepended to table names in reports. Empty for the service's main database. */
  prefix = "";
  private connection: pg.Pool;
  private tables: TableSchema[] = [];
  private readonly digests = new Map<number, Digest | null>();
  private readonly raised = new Set<number>();
  /**
   * The tables that could not be restored to a checkpoint. They stay unusable, because each restore builds on the
   * previous one.
   */
  private readonly unfit = new Set<string>();

  constructor(address: pg.ClientConfig) {
    this.connection = openConnection(address);
  }

  moveTo(address: pg.ClientConfig): void {
    this.close();
    this.connection = openConnection(address);
  }

  /** Installs the triggers that record row changes, unless the database was copied from one that has them. */
  async beginJournal(): Promise<void> {
    if (!(await this.connection.query(HAS_CHECKPOINTS)).rowCount)
      await this.queryDespiteLocks({ text: BEGIN_CHECKPOINTS });
  }

  async makeCheckpoint(number: number): Promise<void> {
    const { rows } = await this.connection.query({ name: "checkpoint", text: MAKE_CHECKPOINT, values: [number] });
    this.digests.set(number, rows[0].digest);
  }

  /**
   * Restores a checkpoint, and resolves with the tables that still differ from it. A database created later is restored
   * to its earliest state.
   */
  async restore(checkpoint: number): Promise<string[]> {
    const { connection, digests, raised } = this;
    const number = Math.max(checkpoint, digests.keys().next().value!);
    const { rows } = await this.queryDespiteLocks({ name: "restore", text: RESTORE_CHECKPOINT, values: [number] });
    for (const table of rows[0].unfit) this.unfit.add(table);
    if (digests.has(number + 1) && !raised.has(number)) await connection.query(RAISE_SEQUENCES);
    raised.add(number);
    const [wanted, { digest }] = [
      digests.get(number),
      (await connection.query({ name: "digest", text: READ_DIGEST })).rows[0],
    ];
    const unequal = new Set([...this.unfit, ...(wanted && digest ? findUnequalTables(wanted, digest) : [])]);
    return [...unequal].map((name) => this.prefix + name.replaceAll('"', ""));
  }

  async readChanges(names?: string): Promise<Tables> {
    const read = () => readChangedRows(this.connection, this.tables, JOURNAL_PREFIX, names);
    const tables = await read();
    if (Object.values(tables).every(({ links }) => links)) return this.addPrefix(tables);
    this.tables = await listTables(this.connection);
    return this.addPrefix(await read());
  }

  /** The rows that were inserted or deleted since the checkpoint, in the form that `writeRows` accepts. */
  async listJournal(): Promise<JournalRow[]> {
    return (await this.connection.query<JournalRow>({ name: "journal", text: LIST_ROW_CHANGES_SQL })).rows;
  }

  /**
   * Returns a function that checks whether any of these rows has been updated, deleted or locked since this call. All
   * rows must be from one table.
   */
  async watchRows(rows: readonly JournalRow[]): Promise<() => Promise<boolean>> {
    const { table } = rows[0]!;
    // Read each row's xmax, which PostgreSQL changes when the row is locked, updated or deleted.
    const list = (condition: string, values: unknown[]) =>
      this.connection.query(`select ctid::text, xmax::text from only ${table} r where ${condition} order by 1`, [
        values,
      ]);
    const { rows: before } = await list(
      matchRows(table),
      rows.map(({ text }) => text),
    );
    const places = before.map(({ ctid }) => ctid);
    return async () => !isDeepStrictEqual((await list("ctid = any($1::tid[])", places)).rows, before);
  }

  /** Whether these rows of one table are all unchanged, and no transaction has locked one. */
  async areUntouched(rows: readonly JournalRow[]): Promise<boolean> {
    const { table } = rows[0]!;
    const query = `select from only ${table} r where ${matchRows(table)} for update skip locked`;
    return (await this.connection.query(query, [rows.map(({ text }) => text)])).rowCount === rows.length;
  }

  /** Locks rows of one table. Resolves with a function that unlocks them, and frees this database's only connection. */
  async lockRows(rows: readonly JournalRow[]): Promise<() => Promise<unknown>> {
    const { table } = rows[0]!;
    const client = (await this.connection.connect()).on("error", () => {});
    await client.query("begin");
    await client.query(`select from only ${table} r where ${matchRows(table)} for update`, [
      rows.map(({ text }) => text),
    ]);
    return () => client.query("commit").finally(() => client.release(true));
  }

  /**
   * Inserts and deletes rows of one table without firing its triggers. An inserted row replaces any row with the same
   * primary key. Resolves with false if another transaction has locked one of the rows.
   */
  async writeRows(rows: readonly JournalRow[]): Promise<boolean> {
    const values = [rows[0]!.table, ...(["text", "json", "n"] as const).map((name) => rows.map((row) => row[name]))];
    return await this.connection.query(APPLY_ROW_CHANGES_SQL, values).then(
      () => true,
      (error: unknown) => !LOCK_ERROR_CODES.includes(Object(error).code) && Promise.reject(error),
    );
  }

  /**
   * Lists a row as given, and after each commit that changed it since the checkpoint. Empty if the row was deleted or
   * has no primary key.
   */
  async listVersions(row: JournalRow): Promise<RowVersion[]> {
    const { rows: columns } = await this.connection.query(LIST_WRITABLE_COLUMNS_SQL, [row.table]);
    const { rows: entries } = await this.connection.query(LIST_ENTRIES_IN_ORDER_SQL, [row.table]);
    const primaryKey: string[] = columns.filter(({ is_key }) => is_key).map(({ name }) => name);
    const toVersion = ({ text, json, n }: JournalRow): RowVersion => {
      const all = parseJsonLossless(json) as Row;
      const values = Object.fromEntries(columns.map(({ name }) => [name, all[name]]));
      return { ...row, text, json, n, values, primaryKey };
    };
    const first = toVersion(row);
    const byTransaction = new Map<string, RowVersion>();
    for (const entry of entries) {
      const version = toVersion(entry);
      if (primaryKey.every((column) => isDeepStrictEqual(version.values[column], first.values[column])))
        byTransaction.set(entry.transaction, version);
    }
    const versions = [first, ...byTransaction.values()];
    return primaryKey.length > 0 && versions.at(-1)!.n > 0 ? versions : [];
  }

  /**
   * Gives some columns of a row the values of one of its versions, without firing triggers. Resolves with the new row,
   * or undefined if a constraint forbids it.
   */
  async copyColumns(version: RowVersion, columns: readonly string[]): Promise<JournalRow | undefined> {
    const { table, name, text, primaryKey } = version;
    const assignments = columns.map(pg.escapeIdentifier).map((column) => `${column} = (source.r).${column}`);
    const conditions = primaryKey.map(pg.escapeIdentifier).map((column) => `target.${column} = (source.r).${column}`);
    const update = `update only ${table} target set ${assignments.join(", ")}
      from (select $1::${table} r, set_config('session_replication_role', 'replica', true)) source where ${conditions.join(" and ")}
      returning (target.*)::text as text, row_to_json(target.*)::text as json`;
    try {
      const [updated] = (await this.connection.query(update, [text])).rows;
      return updated && { ...updated, table, name, n: 1 };
    } catch (error) {
      if (String(Object(error).code).startsWith(CONSTRAINT_ERROR_CLASS)) return undefined;
      throw error;
    }
  }

  /** The source code of the functions that this table's triggers call. */
  async readTriggerSources(table: string): Promise<string[]> {
    const text = "select prosrc from pg_trigger join pg_proc p on p.oid = tgfoid where tgrelid = $1::regclass";
    return (await this.connection.query(text, [table])).rows.map(({ prosrc }) => prosrc);
  }

  async prepareRowPause(afterRows: number): Promise<void> {
    await this.queryDespiteLocks({ text: prepareRowPause(afterRows) });
  }

  /**
   * Makes writing statements block partway through their rows. Resolves with a function that unblocks them and frees
   * this database's only connection.
   */
  async beginRowPause(): Promise<() => Promise<unknown>> {
    const client = await this.connection.connect();
    // A checked-out client has no error listener, and the server may stop if the run is interrupted.
    client.on("error", () => {});
    await beginRowPause(client);
    return () => endRowPause(client).finally(() => client.release(true));
  }

  async select<Found extends pg.QueryResultRow>(query: string, values: unknown[]): Promise<Found[]> {
    return (await this.connection.query<Found>(query, values)).rows;
  }

  async execute(statement: string, values: unknown[]): Promise<void> {
    await this.connection.query(statement, values);
  }

  async notify(channel: string, payload: string): Promise<void> {
    await this.connection.query("select pg_notify($1, $2)", [channel, payload]);
  }

  async readCatalog(): Promise<Catalog> {
    const catalog = await readCatalog(this.connection);
    return { ...catalog, tables: this.addPrefix(catalog.tables) };
  }

  private addPrefix<Linked extends Pick<Table, "links">>(tables: Record<string, Linked>): Record<string, Linked> {
    const { prefix } = this;
    if (prefix === "") return tables;
    const renameLinks = ({ links = {} }: Linked) =>
      Object.fromEntries(
        Object.entries(links).map(([column, link]) => [column, { ...link, table: prefix + link.table }]),
      );
    return Object.fromEntries(
      Object.entries(tables).map(([name, table]) => [prefix + name, { ...table, links: renameLinks(table) }]),
    );
  }

  private async queryDespiteLocks(query: pg.QueryConfig): Promise<pg.QueryResult> {
    for (let tries = 1; ; tries++) {
      try {
        return await this.connection.query(query);
      } catch (error) {
        if (tries >= MAX_RESTORE_TRIES || !LOCK_ERROR_CODES.includes(Object(error).code)) throw error;
        await this.connection.query(TERMINATE_WRITERS_SQL);
      }
    }
  }

  close(): void {
    this.connection.end().catch(() => {});
  }
}
