// Takes checkpoints of PostgreSQL and Redis, and restores them while the service stays connected.

import type { Redis } from "ioredis";
import pg from "pg";
import { ADMIN_DATABASE, MAIN_DATABASE } from "../../postgres/address.ts";
import { TEMPLATE_COPY_PREFIX } from "../../postgres/logins.ts";
import { IS_ROW_PAUSE_LOCK, isPausedAtRow } from "../../postgres/row-pause.ts";
import { type KeyCopies, type KeyCopy, listKeyCopies, restoreChangedKeys } from "../../redis/key-copies.ts";
import type { Database } from "../effect-lists.ts";
import { readChangedKeys } from "./changed-keys.ts";
import { listTables } from "./database.ts";
import { JournaledDatabase, openConnection } from "./journaled-database.ts";
import type { Catalog, Tables } from "./outcome.ts";

export interface Checkpoint {
  number: number;
  keys: KeyCopies;
  /** The names of the databases, by their OID. */
  databases: ReadonlyMap<number, string>;
  /**
   * If the service was connected to a database that the user's tests created, that database's OID. Undefined for the
   * main database.
   */
  served: number | undefined;
  /** The Redis keys that restoring this checkpoint must not touch, such as worker heartbeats. */
  spared?: readonly string[];
}

export interface UnrestoredData {
  tables: string[];
  /** The databases that could not be restored, because dropping them also destroyed their log of row changes. */
  databases: string[];
}

/**
 * Lists the user's databases. Those kept after the tests dropped them are skipped, except for OID $1, because they
 * would slow down every data reset.
 */
const LIST_DATABASES = `select oid, datname from pg_database where datallowconn and not datistemplate and datname <> '${ADMIN_DATABASE}'
  and (datname !~ '^${TEMPLATE_COPY_PREFIX}' or oid = $1)`;

const CANCEL_STUCK_STATEMENTS = `select pg_cancel_backend(pid) from pg_stat_activity waiter
  where wait_event_type = 'Lock' and state_change < now() - $1::interval and exists (select from pg_stat_activity holder
    where holder.pid = any(pg_blocking_pids(waiter.pid)) and holder.state = 'idle in transaction' and holder.state_change < now() - $1::interval)`;

/** Added to a Redis lock's TTL, so that the lock cannot expire while Holdfast pauses its holder. */
const LOCK_TTL_EXTENSION_MS = 3_600_000;

export class Databases {
  /**
   * The database that the user's tests created and the service is now connected to. Undefined while the service uses
   * the main database.
   */
  served: { oid: number; name: string } | undefined;
  readonly redis: Redis;
  /** The admin connection. Undefined if the run has no PostgreSQL. */
  private readonly server: { address: pg.ClientConfig; connection: pg.Pool } | undefined;
  private readonly databases = new Map<number, JournaledDatabase>();
  private readonly preserved = new Map<number, JournaledDatabase>();
  private newest = 0;
  private standbyPids: number[] = [];

  constructor(redis: Redis, database: Database | undefined) {
    this.redis = redis;
    this.server = database && {
      address: database.address,
      connection: openConnection({ ...database.address, database: ADMIN_DATABASE }),
    };
  }

  /** Starts recording row changes in every existing database. Resolves with the databases' names. */
  async followDatabases(): Promise<Checkpoint["databases"]> {
    const { server, databases, preserved, served } = this;
    const names = await this.listDatabases(served?.oid);
    for (const [oid, database] of databases)
      if (!names.has(oid) && databases.delete(oid) && !preserved.has(oid)) database.close();
    for (const [oid, name] of names) {
      const known = databases.get(oid) ?? preserved.get(oid);
      const database = known ?? new JournaledDatabase({ ...server!.address, database: name });
      database.prefix = name === (served?.name ?? MAIN_DATABASE) ? "" : `${name}.`;
      databases.set(oid, database);
      if (known) continue;
      await database.beginJournal();
      await database.makeCheckpoint(this.newest);
    }
    return names;
  }

  /**
   * Lists the user's database names by OID.
   * @param wanted the OID of a database to include even if the tests dropped it and Holdfast kept a copy
   */
  async listDatabases(wanted = 0): Promise<Map<number, string>> {
    const listed = await this.server?.connection.query({ name: "databases", text: LIST_DATABASES, values: [wanted] });
    return new Map(listed?.rows.map(({ oid, datname }) => [oid, datname]));
  }

  async listTableNames(database: string): Promise<string[]> {
    const connection = openConnection({ ...this.server!.address, database });
    const tables = await listTables(connection).finally(() => connection.end());
    return tables.map(({ name }) => name);
  }

  /**
   * Routes the service's new PostgreSQL connections to the database with this OID, or to the main database if it is
   * undefined.
   */
  async serve(oid: number | undefined): Promise<void> {
    const name = oid === undefined ? undefined : (await this.listDatabases(oid)).get(oid);
    this.served = name === undefined ? undefined : { oid: oid!, name };
  }

  /**
   * Saves a database that the user's tests are about to drop, so that requests can be replayed on it: renames it, and
   * creates an empty one for them to drop.
   */
  async preserveBeforeDrop(oid: number, name: string): Promise<void> {
    const { address, connection } = this.server!;
    const [database, keptName] = [this.databases.get(oid), `${TEMPLATE_COPY_PREFIX}${oid}`];
    if (!database) return;
    database.moveTo({ ...address, database: keptName });
    this.preserved.set(oid, database);
    await connection.query("select pg_terminate_backend(pid) from pg_stat_activity where datid = $1", [oid]);
    await connection.query(`alter database ${pg.escapeIdentifier(name)} rename to ${keptName}`);
    await connection.query(`create database ${pg.escapeIdentifier(name)}`);
  }

  inEachDatabase<Result>(work: (database: JournaledDatabase) => Promise<Result>): Promise<Result[]> {
    return Promise.all([...this.databases.values()].map(work));
  }

  /** The id that PostgreSQL's next transaction gets, or 0 in a run without PostgreSQL. */
  async readNextTransactionId(): Promise<number> {
    const found = await this.server?.connection.query("select txid_snapshot_xmax(txid_current_snapshot()) as id");
    return Number(found?.rows[0].id ?? 0);
  }

  async makeCheckpoint(): Promise<Checkpoint> {
    const number = ++this.newest;
    const [keys, databases] = await Promise.all([listKeyCopies(this.redis), this.followDatabases()]);
    await this.inEachDatabase((database) => database.makeCheckpoint(number));
    return { number, keys, databases, served: this.served?.oid };
  }

  async restore({ number, keys, databases, served, spared }: Checkpoint): Promise<UnrestoredData> {
    const [present] = await Promise.all([this.followDatabases(), restoreChangedKeys(this.redis, keys, 0, spared)]);
    const tables = await this.inEachDatabase((database) => database.restore(number));
    const lost = [...databases].filter(
      ([oid, name]) =>
        !present.has(oid) && !this.preserved.has(oid) && (oid === served || [...present.values()].includes(name)),
    );
    return { tables: tables.flat(), databases: lost.map(([, name]) => name) };
  }

  /** @param names a regular expression of PostgreSQL that selects tables. Default: all */
  async readChanges(names?: string): Promise<Tables> {
    return Object.assign({}, ...(await this.inEachDatabase((database) => database.readChanges(names))));
  }

  readChangedKeys({ keys }: Checkpoint, subjects: readonly string[], leastTtlMs?: number): Promise<Tables> {
    return readChangedKeys(this.redis, keys, subjects, leastTtlMs);
  }

  async readCatalog(): Promise<Catalog> {
    const catalogs = await this.inEachDatabase((database) => database.readCatalog());
    return {
      tables: Object.assign({}, ...catalogs.map(({ tables }) => tables)),
      opaque: catalogs.flatMap(({ opaque }) => opaque),
      opaqueOfQueues: catalogs.flatMap(({ opaqueOfQueues = [] }) => opaqueOfQueues),
    };
  }

  async isPausedAtRow(): Promise<boolean> {
    return this.server !== undefined && (await isPausedAtRow(this.server.connection));
  }

  /**
   * Remembers the sessions that wait for a lock before any request is sent, so that they are not mistaken for a blocked
   * request.
   */
  async noteStandbySessions(): Promise<void> {
    this.standbyPids = await this.listLockWaiters();
  }

  async hasLockWaiter(): Promise<boolean> {
    return (await this.countLockWaiters()) > 0;
  }

  async countLockWaiters(): Promise<number> {
    return (await this.listLockWaiters()).filter((pid) => !this.standbyPids.includes(pid)).length;
  }

  private async listLockWaiters(): Promise<number[]> {
    const query = { name: "waiters", text: `select pid from pg_locks where not granted and not ${IS_ROW_PAUSE_LOCK}` };
    return (await this.server?.connection.query(query))?.rows.map(({ pid }) => pid) ?? [];
  }

  /**
   * Cancels the statements that have been blocked for `afterMs` by an idle transaction. Resolves with the number
   * cancelled.
   */
  async cancelStuckStatements(afterMs: number): Promise<number> {
    return (await this.server?.connection.query(CANCEL_STUCK_STATEMENTS, [`${afterMs} ms`]))?.rowCount ?? 0;
  }

  async listKeyNames(): Promise<string[]> {
    return [...(await listKeyCopies(this.redis)).values()].map(({ key }) => key.toString("latin1"));
  }

  /** Makes every blocking Redis read return as if it had timed out. */
  async unblockClients(): Promise<void> {
    const clients = String(await this.redis.client("LIST"));
    await Promise.all(
      [...clients.matchAll(/^id=(\d+) .* flags=\w*b/gm)].map(([, id]) => this.redis.client("UNBLOCK", id!)),
    );
  }

  /**
   * Expires the matching Redis keys that were created with a TTL since the checkpoint, such as locks. Resolves with
   * their longest remaining TTL, or 0.
   */
  async expire(checkpoint: Checkpoint, isChosen: (key: string) => boolean): Promise<number> {
    const leases = await this.listLeases(checkpoint, isChosen);
    await this.setTtls(leases, () => 0);
    return Math.max(0, ...leases.map(({ ttlMs }) => ttlMs));
  }

  /**
   * Keeps the matching Redis keys that were created since the checkpoint, such as locks, from expiring. Resolves with a
   * function that restores their TTLs.
   */
  async freeze(checkpoint: Checkpoint, isChosen: (key: string) => boolean): Promise<() => Promise<void>> {
    const leases = await this.listLeases(checkpoint, isChosen);
    await this.setTtls(leases, ({ ttlMs }) => ttlMs + LOCK_TTL_EXTENSION_MS);
    return () => this.setTtls(leases, ({ ttlMs }) => ttlMs);
  }

  private async listLeases({ keys }: Checkpoint, isChosen: (key: string) => boolean): Promise<KeyCopy[]> {
    const now = [...(await listKeyCopies(this.redis))];
    return now.flatMap(([id, copy]) =>
      copy.ttlMs > 0 && !keys.has(id) && isChosen(copy.key.toString("latin1")) ? copy : [],
    );
  }

  private async setTtls(keys: readonly KeyCopy[], chooseTtlMs: (key: KeyCopy) => number): Promise<void> {
    const pipeline = this.redis.pipeline();
    for (const copy of keys) pipeline.select(copy.db).pexpire(copy.key, chooseTtlMs(copy));
    await pipeline.exec();
  }

  close(): void {
    this.server?.connection.end().catch(() => {});
    for (const database of new Map([...this.databases, ...this.preserved]).values()) database.close();
  }
}
