// Handles tests that create or drop databases: switches the service to the database that they use, and preserves it
// from their teardown.

import type { ByteConnection } from "../../core/wire.ts";
import { MAIN_DATABASE } from "../../postgres/address.ts";
import { IN_USER_SCHEMA } from "../../postgres/journal.ts";
import { type LoginResolver, Logins } from "../../postgres/logins.ts";
import { changeSql, Framer } from "../../postgres/protocol.ts";
import { isSqlWrite } from "../../postgres/sql-text.ts";
import type { Deployment, TestConnectionHandler } from "../../service/host/deployment.ts";

/**
 * Databases that the user's tests drop are kept for replaying requests, up to this many (about 8 MB each). Requests
 * that used later ones are not tested.
 */
const MAX_PRESERVED_DATABASES = 100;

/** If the service waits this long for a lock of a test's idle transaction, the two are assumed to be deadlocked. */
const DEADLOCK_TIMEOUT_MS = 10_000;
const DEADLOCK_POLL_MS = 1_000;

const SQL_IDENTIFIER = String.raw`(?:"([^"]+)"|([\w$]+))`;
const DROP_DATABASE = new RegExp(String.raw`\bDROP\s+DATABASE\s+(?:IF\s+EXISTS\s+)?${SQL_IDENTIFIER}`, "i");
const CREATE_DATABASE = new RegExp(String.raw`\bCREATE\s+DATABASE\s+${SQL_IDENTIFIER}`, "i");
const COPIES_DATABASE = new RegExp(String.raw`\bCREATE\s+DATABASE\s[^;\0]*\bTEMPLATE[\s=]+${SQL_IDENTIFIER}`, "i");
const DROP_STATEMENT = /\bDROP\s+(TABLE|SCHEMA|DATABASE|OWNED|COLUMN|TYPE|INDEX|CONSTRAINT|EXTENSION|VIEW|SEQUENCE)\b/i;
const CREATE_TABLE = /\bCREATE\s+TABLE\b/i;

/**
 * SQL that runs in place of the tests' DROP DATABASE on the main database. A real drop would fail, because their admin
 * connection is routed to that database.
 */
const DROP_ALL_SCHEMAS_SQL = `do $$ declare name text; begin
  for name in select nspname from pg_namespace where ${IN_USER_SCHEMA} loop execute format('drop schema %I cascade', name); end loop;
  create schema public;
end $$`;
const NO_OP_SQL = "do $$ begin end $$";

function findSqlName(pattern: RegExp, sql: string): string | undefined {
  const [, quoted, plain] = pattern.exec(sql) ?? [];
  return quoted ?? plain?.toLowerCase();
}

function rewriteMainDatabaseDdl(sql: string): string {
  if (findSqlName(DROP_DATABASE, sql) === MAIN_DATABASE) return DROP_ALL_SCHEMAS_SQL;
  return findSqlName(CREATE_DATABASE, sql) === MAIN_DATABASE ? NO_OP_SQL : sql;
}

export interface TestDatabaseHooks {
  /** Returns a listener for the SQL statements of a new connection from the tests. */
  followConnection(): (sql: string) => void;
  /**
   * Queues `step` until the database changes of all earlier requests have been read, so that its own changes are not
   * attributed to them.
   */
  inTurn(step: () => Promise<void>): Promise<void>;
  /** Called before the tests send a DROP statement. If it returns false, the statement is not sent. */
  mayDrop(): boolean;
}

interface Connection {
  database: string;
  server: ByteConnection;
  onStatement(sql: string): void;
}

export class TestDatabaseSwitcher {
  /** The databases that the user's tests created and that Holdfast has connected the service to, as OID to name. */
  readonly followed = new Map<number, string>();
  /** How many of the service's statements were cancelled because they were blocked by a test's open transaction. */
  deadlocks = 0;
  private readonly deployment: Deployment;
  private readonly hooks: TestDatabaseHooks;
  /**
   * Maps the tests' PostgreSQL logins to databases. The service has a separate mapping, because the two may use
   * different names for the main database.
   */
  private readonly logins = new Logins();
  /** The database in which the tests have last changed anything. */
  private lastUsed = MAIN_DATABASE;
  /**
   * True if the user's tests have written to a database since Holdfast last checked which database the service should
   * be connected to.
   */
  private isDue = false;

  constructor(deployment: Deployment, hooks: TestDatabaseHooks) {
    this.deployment = deployment;
    this.hooks = hooks;
  }

  readonly accept: TestConnectionHandler = (connect) => {
    let database = MAIN_DATABASE;
    const resolve: LoginResolver["resolve"] = (startup, directory) => {
      const login = this.logins.resolve(startup, directory);
      database = login.database;
      return login;
    };
    const server = connect({ resolve });
    const framer = new Framer("client");
    const onStatement = this.hooks.followConnection();
    let sent = Promise.resolve();
    const inOrder = (step: () => unknown) => {
      sent = sent.then(async () => void (await step())).catch(server.lost);
    };
    return {
      receive: (bytes) => inOrder(() => this.pass(framer.push(bytes), { database, server, onStatement })),
      whenRead: server.whenRead && ((callback) => inOrder(() => server.whenRead!(callback))),
      finished: () => inOrder(server.finished),
      lost: () => inOrder(server.lost),
    };
  };

  private async pass(messages: readonly Buffer[], { database, server, onStatement }: Connection): Promise<void> {
    let text = "";
    const read = (sql: string) => {
      onStatement(sql);
      text += `${sql};`;
      return rewriteMainDatabaseDdl(sql);
    };
    const bytes = Buffer.concat(messages.map((message) => changeSql(message, read)));
    const changesData = isSqlWrite(text) || CREATE_TABLE.test(text);
    // Delay the tests' own writes until the last request's changes have been read, so that clean-up is not attributed
    // to that request.
    if (changesData || [DROP_STATEMENT, COPIES_DATABASE].some((pattern) => pattern.test(text)))
      await this.hooks.inTurn(() => this.prepareForDropOrCopy(text));
    if (changesData) [this.lastUsed, this.isDue] = [database, true];
    if (bytes.length > 0) server.receive(bytes);
  }

  /**
   * Moves the service off a database that the tests are about to drop or copy, because PostgreSQL does neither while a
   * client is connected.
   */
  private async prepareForDropOrCopy(sql: string): Promise<void> {
    const { data, testbed } = this.deployment;
    if (DROP_STATEMENT.test(sql) && !this.hooks.mayDrop()) throw new Error("The tests have been ended.");
    const [dropped, copied] = [findSqlName(DROP_DATABASE, sql), findSqlName(COPIES_DATABASE, sql)];
    if (data.served && [dropped, copied].includes(data.served.name)) await testbed.serve(undefined);
    if (copied) [this.lastUsed, this.isDue] = [findSqlName(CREATE_DATABASE, sql)!, true];
    if (!dropped) return;
    const [oid] = [...(await data.listDatabases())].find(([, name]) => name === dropped) ?? [];
    if (oid && [...this.followed.keys()].slice(0, MAX_PRESERVED_DATABASES).includes(oid))
      await data.preserveBeforeDrop(oid, dropped);
  }

  /**
   * Cancels the service's statements that are blocked by a test's open transaction. The test may be waiting for the
   * response, a deadlock that PostgreSQL cannot see.
   */
  async breakDeadlocksDuring<Result>(work: Promise<Result>): Promise<Result> {
    const timer = setInterval(() => {
      const cancelling = this.deployment.data.cancelStuckStatements(DEADLOCK_TIMEOUT_MS);
      // Ignore errors: the tests may have terminated Holdfast's database session, and the next poll reconnects.
      cancelling.then((cancelled) => (this.deadlocks += cancelled)).catch(() => {});
    }, DEADLOCK_POLL_MS);
    return await work.finally(() => clearInterval(timer));
  }

  /**
   * Connects the service to the database that the user's tests last wrote to, so that it sees their fixtures. Call this
   * before each request.
   */
  async follow(): Promise<void> {
    if (!this.isDue) return;
    this.isDue = false;
    const { data, testbed, namedDatabases } = this.deployment;
    const { lastUsed } = this;
    if (lastUsed === MAIN_DATABASE) return await testbed.serve(undefined);
    const [oid] = [...(await data.listDatabases())].find(([, name]) => name === lastUsed) ?? [];
    if (!oid || namedDatabases.has(lastUsed) || !(this.followed.has(oid) || (await this.replacesMain(lastUsed))))
      return;
    this.followed.set(oid, lastUsed);
    await testbed.serve(oid);
  }

  /**
   * Heuristic: a database replaces the main one if it has at least half of its tables. Any other is a second database
   * of the service. A wrong guess leaves the service without the tests' rows, and its requests fail.
   */
  private async replacesMain(database: string): Promise<boolean> {
    const { data } = this.deployment;
    const [main, other] = await Promise.all([data.listTableNames(MAIN_DATABASE), data.listTableNames(database)]);
    return other.length > 0 && 2 * main.filter((table) => other.includes(table)).length >= main.length;
  }
}
