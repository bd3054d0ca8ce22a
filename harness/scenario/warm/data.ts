// Keeps the rows and keys of a moment, and puts them back under the open connections of the service.
import type { Redis } from "ioredis";
import pg from "pg";
import { beginJournal, MAKE_CHECKPOINT, RESTORE_CHECKPOINT } from "../../postgres/journal.ts";
import type { Database } from "../../program/effect-lists.ts";
import { type KeyCopies, listKeyCopies, restoreChangedKeys } from "../../redis/key-copies.ts";
import { type ListedTable, listTables, readCatalog, readChangedRows } from "../database.ts";
import { type Catalog, NO_CATALOG, type Tables } from "../outcome.ts";

export interface Checkpoint {
  number: number;
  keys: KeyCopies;
}

/** A transaction that a request has left open would keep the reset waiting. */
const END_OPEN_WRITERS = `select pg_terminate_backend(pid) from pg_stat_activity
  where backend_xid is not null and pid <> pg_backend_pid() and backend_type = 'client backend'`;
const LOCK_ERRORS = ["55P03", "40P01"];
const MOST_RESTORE_TRIES = 5;

/** Tests may have set a sequence back, and an earlier checkpoint then has rows with higher ids. */
const RAISE_SEQUENCES = `do $$ declare r record; begin
  for r in select objid::regclass s, refobjid::regclass t, attname from pg_depend join pg_sequence on seqrelid = objid
    join pg_attribute on (attrelid, attnum) = (refobjid, refobjsubid)
    where classid = 'pg_class'::regclass and seqincrement > 0 and atttypid in (20, 21, 23) and refobjid in (select t from holdfast.checkpoints)
  loop
    execute format('select setval($1, max(%I)) from %s having max(%1$I) > coalesce(pg_sequence_last_value($1), 0)', r.attname, r.t) using r.s;
  end loop;
end $$`;

export class WarmData {
  private readonly redis: Redis;
  private readonly postgres: pg.Client | undefined;
  private tables: ListedTable[] = [];
  private newest = 0;
  private present = 0;
  private readonly raised = new Set<number>();
  /** The client takes one query at a time. */
  private lastQuery: Promise<unknown> = Promise.resolve();

  constructor(redis: Redis, database: Database | undefined) {
    this.redis = redis;
    this.postgres = database && new pg.Client(database.address).on("error", () => {});
  }

  /** Undefined: the run has no PostgreSQL. */
  private use<Result>(work: (client: pg.Client) => Promise<Result>): Promise<Result | undefined> {
    const result = this.lastQuery.then(() => this.postgres && work(this.postgres));
    this.lastQuery = result.catch(() => {});
    return result;
  }

  /** From now on, each changed row is noted. */
  async beginJournal(): Promise<void> {
    await this.use(async (client) => {
      await client.connect();
      await client.query("set lock_timeout = '2s'; set statement_timeout = 0; set search_path = public");
      await runDespiteLocks(client, beginJournal(0));
    });
  }

  async makeCheckpoint(): Promise<Checkpoint> {
    const number = ++this.newest;
    this.present = number;
    const query = { name: "checkpoint", text: MAKE_CHECKPOINT, values: [number] };
    const [keys] = await Promise.all([listKeyCopies(this.redis), this.use((client) => client.query(query))]);
    return { number, keys };
  }

  async restore({ number, keys }: Checkpoint): Promise<void> {
    const rows = this.use(async (client) => {
      await runDespiteLocks(client, RESTORE_CHECKPOINT, [this.present, number]);
      if (number < this.newest && !this.raised.has(number)) await client.query(RAISE_SEQUENCES);
      this.raised.add(number);
      this.present = number;
    });
    await Promise.all([rows, restoreChangedKeys(this.redis, keys)]);
  }

  async readChanges(): Promise<Tables> {
    const changes = await this.use(async (client) => {
      const tables = await readChangedRows(client, this.tables);
      if (Object.values(tables).every(({ links }) => links)) return tables;
      this.tables = await listTables(client);
      return await readChangedRows(client, this.tables);
    });
    return changes ?? {};
  }

  async readCatalog(): Promise<Catalog> {
    return (await this.use(readCatalog)) ?? NO_CATALOG;
  }

  async hasLockWaiter(): Promise<boolean> {
    const query = { name: "waiters", text: "select from pg_locks where not granted" };
    return Boolean((await this.use((client) => client.query(query)))?.rowCount);
  }

  /** Lets keys with a TTL expire now, if they are new since the checkpoint. Resolves with the longest time that one had left, or 0. */
  async expire({ keys }: Checkpoint, isChosen: (key: string) => boolean): Promise<number> {
    const now = await listKeyCopies(this.redis);
    const expiring = [...now].filter(
      ([id, { key, ttlMs }]) => ttlMs > 0 && !keys.has(id) && isChosen(key.toString("latin1")),
    );
    const pipeline = this.redis.pipeline();
    for (const [, { db, key }] of expiring) pipeline.select(db).del(key);
    await pipeline.exec();
    return Math.max(0, ...expiring.map(([, { ttlMs }]) => ttlMs));
  }

  close(): void {
    this.postgres?.end().catch(() => {});
  }
}

async function runDespiteLocks(client: pg.Client, sql: string, values?: unknown[]): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      return void (await client.query(sql, values));
    } catch (error) {
      if (tries >= MOST_RESTORE_TRIES || !LOCK_ERRORS.includes(Object(error).code)) throw error;
      await client.query(END_OPEN_WRITERS);
    }
  }
}
