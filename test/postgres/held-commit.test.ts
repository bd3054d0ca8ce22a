// @module-tag gate
// @module-tag build

import net from "node:net";
import pg from "pg";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { pipe, wrapSocketAsByteConnection } from "../../harness/core/wire.ts";
import { socketIn } from "../../harness/postgres/address.ts";
import { postgresSetupSchema } from "../../harness/postgres/setup.ts";
import { startAndSetUp } from "../../harness/postgres/start-plain.ts";
import { relay, TcpListenerGroup } from "../../harness/service/host/ports.ts";
import { Link } from "../../harness/traffic/link.ts";

const supervisor = await startSupervisor({ runId: `held-commit-${process.pid}` });
const server = await startAndSetUp(postgresSetupSchema.parse(true), import.meta.filename, supervisor);
const login = { user: "postgres", database: "app", ssl: false };
const observer = new pg.Client({ ...login, host: server.folder, port: 5432 });
await observer.connect();
await observer.query(`create table jars (n int unique deferrable initially deferred check (n > 0));
  create procedure fill() language plpgsql as $$ begin insert into jars values (1); commit; end $$`);
afterAll(async () => {
  await observer.end();
  server.end();
  await supervisor.close();
});

const countJars = async () => (await observer.query("select from jars")).rowCount;

/** Sends one SQL statement through the relay. With `isHeld`, the relay pauses it before its commit. */
async function send(statement, isHeld) {
  const ports = new TcpListenerGroup();
  onTestFinished(() => ports.close());
  await observer.query("delete from jars");
  const seen = { bytes: "", whileHeld: undefined, autocommit: undefined };
  const watcher = {
    admit: (_link, _kind, go) => go(),
    sending(link) {
      seen.autocommit = link.askAutocommit()();
      if (!isHeld) return;
      const release = link.holdCommit(async () => {
        seen.whileHeld = await countJars();
        release();
      });
    },
    arriving() {},
    replying() {},
    closed() {},
  };
  const dial = (client) => {
    const socket = net.connect(socketIn(server.folder));
    pipe(socket, client);
    return wrapSocketAsByteConnection(socket);
  };
  const ends = { host: "postgres", isToPostgres: true };
  const port = await ports.listen((socket) => relay(socket, (client) => new Link(client, dial, ends, watcher)));
  const client = new pg.Client({ ...login, host: "127.0.0.1", port });
  await client.connect();
  client.connection.stream.on("data", (chunk) => (seen.bytes += chunk.toString("latin1")));
  await client.query(...statement).catch(() => {});
  await new Promise((resolve) => (client.readyForQuery ? resolve() : client.once("drain", resolve)));
  await client.end();
  return { ...seen, atEnd: await countJars() };
}

test.each([
  ["a simple query", ["insert into jars values (1) returning n"], 1],
  ["two statements in one text", ["insert into jars values (1); insert into jars values (2)"], 2],
  ["a bound statement", ["insert into jars values ($1) returning n", [1]], 1],
  ["a statement that fails", ["insert into jars values (0)"], 0],
  ["a commit that fails", ["insert into jars values (1), (1) returning n"], 0],
  ["a bound statement whose commit fails", ["insert into jars values ($1), ($1)", [1]], 0],
  ["a procedure that commits", ["call fill()"], 1],
  ["a text with its own commit", ["begin; insert into jars values (1); commit"], 1, "unpausable"],
])(
  "pausing %s before its commit exposes no rows early, and does not change PostgreSQL's reply",
  async (_, statement, atEnd, autocommit = "pausable") => {
    const usual = await send(statement, false);
    expect(usual).toMatchObject({ atEnd, autocommit });
    expect(await send(statement, true)).toEqual({ ...usual, whileHeld: 0 });
  },
);
