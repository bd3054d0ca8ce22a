import { createHash } from "node:crypto";
import { UnavailableError } from "../../core/errors.ts";
import { ADMIN_DATABASE } from "../../postgres/address.ts";
import { Backend, LoginError } from "../../postgres/backend.ts";
import { beginJournal, LARGE_TABLE_ROWS } from "../../postgres/journal.ts";
import { type DatabasesAndRoles, DIRECTORY, readDirectory, TEMPLATE_COPY_PREFIX } from "../../postgres/logins.ts";
import { loadSqlParser } from "../../postgres/parser.ts";
import { readField } from "../../postgres/protocol.ts";
import { quoteName } from "../../postgres/sql-text.ts";
import { ClockFile } from "./clock.ts";
import { RESET_SESSION_SQL, SNAPSHOT_SQL } from "./snapshot.ts";

/**
 * The number of database resets between cleanups. TRUNCATE leaves dead catalog rows, and empty files until the next
 * checkpoint.
 */
const TIDY_EVERY = 50;
/**
 * Caps the pool of idle connections, which would grow forever if a program logged in with different settings in each
 * schedule.
 */
const MAX_IDLE = 100;
const TOO_MANY_CONNECTIONS = "53300";
const MAY_NOT_LOG_IN = "28000";

const nameCopy = (database: string): string =>
  TEMPLATE_COPY_PREFIX + createHash("sha1").update(database).digest("hex").slice(0, 12);

/**
 * Manages a private PostgreSQL server's databases, and resets them between schedules. Connections are pooled across
 * schedules, because opening one takes longer than most schedules.
 */
export class Cluster {
  readonly clock: ClockFile;
  /** Holdfast's own connection, which inspects the other backends' locks. */
  readonly observer: Backend;
  /** The databases and the roles as they are now. */
  directory: DatabasesAndRoles;
  /**
   * The databases that a reset must recreate, because a statement has changed their statistics or rewritten their
   * files.
   */
  readonly reorganised = new Set<string>();
  /**
   * The databases whose tables a program has ever listed from the catalog. A reset recreates them, because the usual
   * TRUNCATE moves catalog rows and would change the list's order between schedules.
   */
  readonly listed = new Set<string>();
  private readonly folder: string;
  private readonly atStart: DatabasesAndRoles;
  /** The pool of idle connections, with the most recently used last. */
  private readonly idle: Backend[] = [];
  private readonly keepers = new Map<string, Backend>();
  private readonly used = new Set<string>();
  private readonly flushCounters: string[];
  private resets = 0;

  private constructor(folder: string, observer: Backend, directory: DatabasesAndRoles) {
    this.folder = folder;
    this.clock = new ClockFile(folder);
    this.observer = observer;
    this.directory = directory;
    this.atStart = directory;
    const canFlush = Number.parseInt(observer.parameters.get("server_version")!, 10) >= 15;
    this.flushCounters = canFlush ? ["select pg_stat_force_next_flush()"] : [];
  }

  static async open(folder: string): Promise<Cluster> {
    await loadSqlParser();
    const observer = await Backend.open(folder, ADMIN_DATABASE);
    return new Cluster(folder, observer, await readDirectory(observer));
  }

  /**
   * Returns a pooled or new connection that logged in with exactly these startup parameters, so that RESET and DISCARD
   * restore the right values.
   * @throws LoginError
   */
  async take(database: string, startup: Readonly<Record<string, string>>): Promise<Backend> {
    this.used.add(database);
    const poolKey = JSON.stringify([database, startup, this.directory.settings]);
    const index = this.idle.findLastIndex((backend) => backend.poolKey === poolKey);
    if (index >= 0) return this.idle.splice(index, 1)[0]!;
    return Object.assign(await this.logIn(database, startup), { poolKey });
  }

  private async logIn(database: string, startup: Readonly<Record<string, string>>): Promise<Backend> {
    const open = () => Backend.open(this.folder, database, startup);
    try {
      return await open();
    } catch (error) {
      const code = error instanceof LoginError && readField(error.reply, "C");
      if (code === MAY_NOT_LOG_IN) return await this.withLoginRight(startup.user!, open);
      if (code !== TOO_MANY_CONNECTIONS) throw error;
      // Idle pooled connections must not count against the connection limit, so close them and retry.
      await this.closeIdle();
      return await open();
    }
  }

  /**
   * Grants a role LOGIN while `open` connects. Migrations often leave LOGIN and the password to an administrator, so a
   * simulation requires neither.
   */
  private async withLoginRight(role: string, open: () => Promise<Backend>): Promise<Backend> {
    await this.observer.query(`alter role ${quoteName(role)} login`);
    try {
      return await open();
    } finally {
      await this.observer.query(`alter role ${quoteName(role)} nologin`);
    }
  }

  async giveBack(backend: Backend, isInTransaction: boolean): Promise<void> {
    await backend.query(...(isInTransaction ? ["rollback"] : []), "discard all", ...this.flushCounters);
    if (this.idle.push(backend) > MAX_IDLE) await this.idle.shift()!.close();
  }

  /** Returns Holdfast's maintenance connection to a database, and opens it on first use. */
  async reach(database: string): Promise<Backend> {
    let keeper = this.keepers.get(database);
    if (!keeper) {
      keeper = await Backend.open(this.folder, database);
      await keeper.query(RESET_SESSION_SQL);
      this.keepers.set(database, keeper);
    }
    return keeper;
  }

  /**
   * Closes the pooled and maintenance connections, because PostgreSQL cannot copy or drop a database that is in use.
   */
  async closeIdle(): Promise<void> {
    const backends = [...this.keepers.values(), ...this.idle.splice(0)];
    this.keepers.clear();
    await Promise.all(backends.map((backend) => backend.close()));
  }

  async close(): Promise<void> {
    this.clock.close();
    await Promise.all([this.closeIdle(), this.observer.close()]);
  }

  /**
   * Snapshots the databases as the initial state of every schedule.
   * @param hasJournal whether to journal changes to large tables, so that a reset restores only the changed rows
   */
  async keep(hasJournal = false): Promise<void> {
    await this.observer.query(KEEP_SETTINGS);
    for (const database of this.directory.databases) {
      await (await this.reach(database)).query(...(hasJournal ? [beginJournal(LARGE_TABLE_ROWS)] : []), SNAPSHOT_SQL);
      await this.closeIdle();
      await this.observer.query(`create database ${nameCopy(database)} template ${quoteName(database)}`);
    }
  }

  /** Restores the databases to the snapshot that `keep` took. Call it when no connection is in use. */
  async reset(): Promise<void> {
    const { atStart, reorganised } = this;
    const isTidy = ++this.resets % TIDY_EVERY === 0;
    const changed: string[] = [];
    let now = this.directory;
    for (const database of atStart.databases) {
      const needsCopy = reorganised.has(database) || (this.listed.has(database) && this.used.has(database));
      if (needsCopy || !now.databases.includes(database)) changed.push(database);
      else if (this.used.has(database)) {
        const keeper = await this.reach(database);
        const [[isDone, directory]] = (await keeper.query(RESET, ...(isTidy ? TIDY : []))) as [[string, string]];
        if (isDone !== "t") changed.push(database);
        now = JSON.parse(directory);
      }
    }
    this.used.clear();
    reorganised.clear();
    if (changed.length > 0 || JSON.stringify(now) !== JSON.stringify(atStart)) await this.rebuild(changed, now);
    this.directory = atStart;
  }

  private async rebuild(changed: readonly string[], now: DatabasesAndRoles): Promise<void> {
    const { atStart, observer } = this;
    const added = (list: "databases" | "roles") => now[list].filter((name) => !atStart[list].includes(name));
    await this.closeIdle();
    for (const database of [...added("databases"), ...changed])
      await observer.query(`drop database if exists ${quoteName(database)}`);
    for (const database of changed)
      await observer.query(
        `create database ${quoteName(database)} template ${nameCopy(database)}`,
        `update pg_database d set datdba = k.datdba, datacl = k.datacl from holdfast.databases k where k.datname = d.datname`,
      );
    for (const role of added("roles"))
      await observer.query(`drop owned by ${quoteName(role)}`, `drop role ${quoteName(role)}`);
    await observer.query(RESTORE_SETTINGS);
    if (String((await readDirectory(observer)).roles) !== String(atStart.roles))
      throw new UnavailableError(
        "The simulation drops or renames a PostgreSQL role, which cannot be undone between schedules. Do that in your PostgreSQL setup instead.",
      );
  }
}

const RESET = `select holdfast.reset(), ${DIRECTORY}`;
const TIDY = ["vacuum pg_class", "checkpoint"];

/** Saves each database's owner, privileges and settings, which CREATE DATABASE ... TEMPLATE does not copy. */
const KEEP_SETTINGS = `create schema holdfast;
create table holdfast.databases as select datname, datdba, datacl from pg_database;
create table holdfast.settings as select datname, setrole, setconfig from pg_db_role_setting left join pg_database on oid = setdatabase`;
const RESTORE_SETTINGS = `delete from pg_db_role_setting;
insert into pg_db_role_setting select coalesce(oid, 0), setrole, setconfig from holdfast.settings left join pg_database using (datname)`;
