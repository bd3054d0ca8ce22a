// Keeps the rows and keys of a moment, and puts them back under the open connections of the service.
import type { Redis } from "ioredis";
import type pg from "pg";
import { MAIN_DATABASE, OWN_DATABASE } from "../../postgres/address.ts";
import type { Database } from "../../program/effect-lists.ts";
import { type KeyCopies, listKeyCopies, restoreChangedKeys } from "../../redis/key-copies.ts";
import type { Catalog, Tables } from "../outcome.ts";
import { readChangedKeys } from "./changed-keys.ts";
import { JournaledDatabase, openConnection } from "./journaled-database.ts";

export interface Checkpoint {
  number: number;
  keys: KeyCopies;
  /** The names of the databases, by their OID. */
  databases: ReadonlyMap<number, string>;
}

/** What a restore has not brought back. */
export interface Unrestored {
  tables: string[];
  /** Those that were dropped and made again. Their journals went with them. */
  databases: string[];
}

const LIST_DATABASES = `select oid, datname from pg_database where datallowconn and not datistemplate and datname <> '${OWN_DATABASE}'`;

export class WarmData {
  private readonly redis: Redis;
  /** Undefined: the run has no PostgreSQL. */
  private readonly server: { address: pg.ClientConfig; connection: pg.Pool } | undefined;
  private readonly databases = new Map<number, JournaledDatabase>();
  private newest = 0;

  constructor(redis: Redis, database: Database | undefined) {
    this.redis = redis;
    this.server = database && {
      address: database.address,
      connection: openConnection({ ...database.address, database: OWN_DATABASE }),
    };
  }

  /** From now on, each changed row is noted, in each database that exists now. Resolves with their names. */
  async followDatabases(): Promise<Checkpoint["databases"]> {
    const { server, databases } = this;
    const listed = await server?.connection.query({ name: "databases", text: LIST_DATABASES });
    const names = new Map<number, string>(listed?.rows.map(({ oid, datname }) => [oid, datname]));
    for (const [oid, database] of databases) if (!names.has(oid) && databases.delete(oid)) database.close();
    for (const [oid, name] of names) {
      if (databases.has(oid)) continue;
      const prefix = name === MAIN_DATABASE ? "" : `${name}.`;
      const database = new JournaledDatabase({ ...server!.address, database: name }, prefix);
      databases.set(oid, database);
      await database.beginJournal();
      await database.makeCheckpoint(this.newest);
    }
    return names;
  }

  private inEachDatabase<Result>(work: (database: JournaledDatabase) => Promise<Result>): Promise<Result[]> {
    return Promise.all([...this.databases.values()].map(work));
  }

  async makeCheckpoint(): Promise<Checkpoint> {
    const number = ++this.newest;
    const [keys, databases] = await Promise.all([listKeyCopies(this.redis), this.followDatabases()]);
    await this.inEachDatabase((database) => database.makeCheckpoint(number));
    return { number, keys, databases };
  }

  async restore({ number, keys, databases }: Checkpoint): Promise<Unrestored> {
    const [present] = await Promise.all([this.followDatabases(), restoreChangedKeys(this.redis, keys)]);
    const tables = await this.inEachDatabase((database) => database.restore(number));
    const replaced = [...databases].filter(([oid, name]) => !present.has(oid) && [...present.values()].includes(name));
    return { tables: tables.flat(), databases: replaced.map(([, name]) => name) };
  }

  async readChanges(): Promise<Tables> {
    return Object.assign({}, ...(await this.inEachDatabase((database) => database.readChanges())));
  }

  readChangedKeys({ keys }: Checkpoint, subjects: readonly string[]): Promise<Tables> {
    return readChangedKeys(this.redis, keys, subjects);
  }

  async readCatalog(): Promise<Catalog> {
    const catalogs = await this.inEachDatabase((database) => database.readCatalog());
    return {
      tables: Object.assign({}, ...catalogs.map(({ tables }) => tables)),
      opaque: catalogs.flatMap(({ opaque }) => opaque),
    };
  }

  async hasLockWaiter(): Promise<boolean> {
    const query = { name: "waiters", text: "select from pg_locks where not granted" };
    return Boolean((await this.server?.connection.query(query))?.rowCount);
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
    this.server?.connection.end().catch(() => {});
    for (const database of this.databases.values()) database.close();
  }
}
