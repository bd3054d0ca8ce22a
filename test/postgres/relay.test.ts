// @module-tag gate
// @module-tag build

import { createHash } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { randomStream } from "../../harness/core/random-stream.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { startFaultProxy } from "../../harness/faults/proxy/fault-proxy.ts";
import { proxyPostgres } from "../../harness/jobs/outages/postgres.ts";
import { socketIn } from "../../harness/postgres/address.ts";
import { Backend } from "../../harness/postgres/backend.ts";
import { Batcher, ReplySplitter } from "../../harness/postgres/batches.ts";
import { openGateway } from "../../harness/postgres/gateway.ts";
import { MovableSessions } from "../../harness/postgres/movable-sessions.ts";
import {
  asksForPassword,
  encode,
  encodeStartup,
  Framer,
  GSS,
  int32,
  readType,
  STARTUP,
} from "../../harness/postgres/protocol.ts";
import { startAndSetUp } from "../../harness/postgres/start-plain.ts";
import { until } from "../support/run-harness.ts";

const run = {};
beforeAll(async () => {
  run.supervisor = await startSupervisor({ runId: `relay-${process.pid}` });
  run.server = await startAndSetUp({ files: [] }, "package.json", run.supervisor);
  run.gateway = await openGateway(run.server.folder, { isParallel: true, fail: (error) => Promise.reject(error) });
  run.proxy = await startFaultProxy({ supervisor: run.supervisor, seed: 1 });
  const { ports } = await proxyPostgres(run.gateway, run.proxy, "node:2", ["client:0", "client:1"], {
    takePort: freePort,
  });
  run.relayed = { host: "127.0.0.1", port: Number(ports[1]), noDelay: true };
  run.direct = { path: socketIn(run.server.folder) };
});
afterAll(async () => {
  await run.gateway.close();
  await run.proxy.close();
  run.server.end();
  await run.supervisor.close();
});

/**
 * Opens a PostgreSQL connection that sends in chunks of random sizes. `ask` collects replies until their type letters
 * match a pattern.
 */
async function connect(address, { pieceBytes = () => 2 ** 30, version = STARTUP } = {}) {
  const socket = net.connect(address);
  onTestFinished(() => socket.destroy());
  const [framer, batcher, cutter] = [new Framer("server"), new Batcher(), new ReplySplitter(() => {})];
  const inbox = [];
  const session = { socket, openBatches: 0, ask };
  socket.on("data", (chunk) => {
    cutter.push(chunk);
    inbox.push(...framer.push(chunk));
  });
  async function ask(end, ...messages) {
    const bytes = Buffer.concat(messages);
    for (const batch of batcher.push(bytes)) {
      session.openBatches += 1;
      cutter.expect(batch, () => session.openBatches--);
    }
    for (let at = 0; at < bytes.length; await nextTurn()) {
      const piece = bytes.subarray(at, at + pieceBytes(bytes.length));
      socket.write(piece);
      at += piece.length;
    }
    while (!end.test(inbox.map(readType).join(""))) await once(socket, "data");
    return inbox.splice(0);
  }
  session.login = await ask(
    address.path ? /Z/ : /R/,
    encodeStartup(
      [
        ["user", "postgres"],
        ["database", "app"],
      ],
      version,
    ),
  );
  if (asksForPassword(session.login[0])) session.login = await ask(/Z/, encode("p", run.gateway.password));
  return session;
}

const zeros = (count) => Buffer.alloc(count);
const query = (sql) => encode("Q", sql);
const extended = (sql, rows = 0) => [
  encode("P", "", sql, zeros(2)),
  encode("B", zeros(8)),
  encode("D", "P"),
  encode("E", "", int32(rows)),
];
const [sync, flush, copyDone] = [encode("S"), encode("H"), encode("c")];
const rowsOf = (bytes) => Array(Math.ceil(bytes / 2_000)).fill(encode("d", Buffer.from("1\n".repeat(1_000))));
const badRow = encode("d", Buffer.from("no number\n"));
const COPY = "copy t from stdin";
const OID_OF_VERSION = 89;

/** Each entry builds a PostgreSQL protocol exchange of roughly the given size. */
const DIALOGUES = {
  statement: (bytes) => [[/Z/, query(`select md5('${"x".repeat(bytes)}')`)]],
  value: (bytes) => [[/Z/, ...extended(`select repeat('y', ${bytes})`), sync]],
  rows: (bytes) => [[/Z/, query(`select md5(n::text) from generate_series(1, ${bytes >> 6}) n`)]],
  pipeline: (bytes) => [
    [
      /Z/,
      ...Array(bytes >> 9)
        .fill(extended("select 1"))
        .flat(),
      sync,
    ],
  ],
  failedPipeline: () => [[/Z.*Z/, ...extended("select 1/0"), flush, query("select 1"), sync, ...extended(""), sync]],
  cursor: () => [
    [/s/, ...extended("select generate_series(1, 3)", 2), flush],
    [/C/, encode("E", "", int32(2)), flush],
    [/Z/, sync],
  ],
  functionCall: () => [[/VZ/, encode("F", int32(OID_OF_VERSION), zeros(6))]],
  copyOut: (bytes) => [[/Z/, query(`copy (select generate_series(1, ${bytes >> 6})) to stdout`)]],
  copyTwice: (bytes) => [
    [/G/, query(`${COPY}; ${COPY}`)],
    [/G/, ...rowsOf(bytes), copyDone],
    [/Z/, encode("f", "enough")],
  ],
  failedCopy: (bytes) => [
    [/G/, query(COPY)],
    [/Z/, badRow, ...rowsOf(bytes), copyDone],
  ],
  extendedCopy: (bytes) => [
    [/G/, ...extended(COPY), sync],
    [/Z/, ...rowsOf(bytes), copyDone, sync],
    [/C/, ...extended("select 1"), flush],
    [/Z/, sync],
  ],
  failedExtendedCopy: (bytes) => [
    [/G/, ...extended(COPY), flush],
    [/Z/, badRow, ...rowsOf(bytes), copyDone, sync],
  ],
};

test.each([1, 2, 3, 4])(
  "the PostgreSQL relay returns the same bytes as a direct connection, for random message sizes and splits (seed %i)",
  async (seed) => {
    const { float } = randomStream(seed, "relay");
    const upTo = (most) => Math.ceil(most ** float());
    const sessions = [await connect(run.direct), await connect(run.relayed, { pieceBytes: upTo })];
    for (const { ask } of sessions) await ask(/Z/, query("create temp table t (n int)"));
    const digest = (reply) => createHash("sha1").update(Buffer.concat(reply)).digest("hex");
    for (const bytes of [upTo(60_000), 60_000 + Math.floor(float() * 1e6)])
      for (const [name, makeSteps] of Object.entries(DIALOGUES))
        for (const step of makeSteps(bytes)) {
          const [direct, relayed] = await Promise.all(sessions.map(({ ask }) => ask(...step)));
          expect(digest(relayed), `${name} of ${bytes} bytes`).toBe(digest(direct));
          expect(sessions[1].openBatches, name).toBe(0);
        }
  },
);

test("the PostgreSQL relay applies backpressure while a client does not read, and loses no data", async () => {
  const { socket } = await connect(run.relayed);
  const observer = await Backend.open(run.server.folder, "app");
  onTestFinished(() => observer.close());
  await observer.query("create sequence sent");
  socket.removeAllListeners("data").pause();
  socket.write(query("select nextval('sent'), repeat('x', 1000000) from generate_series(1, 200)"));
  const readSent = async () =>
    Number((await observer.query("select pg_sleep(0.3)", "select last_value from sent"))[1][0]);
  let sent = 0;
  for (let now = await readSent(); now > sent; now = await readSent()) sent = now;
  expect(sent).toBeLessThan(100);
  socket.resume();
  await until(() => socket.bytesRead > 200e6);
});

test("the PostgreSQL relay forwards a notice during a running statement, and a cancel request for it", async () => {
  const { ask, login } = await connect(run.relayed);
  await ask(/N/, query("do $$ begin raise notice 'begun'; perform pg_sleep(1000); end $$"));
  const key = login.find((message) => readType(message) === "K").subarray(5);
  net
    .connect(run.relayed)
    .resume()
    .write(encode("", int32(80_877_102), key));
  expect(String((await ask(/Z/))[0])).toContain("57014");
});

test("the PostgreSQL relay lets the server negotiate when a client asks for a newer protocol version", async () => {
  const { login } = await connect(run.relayed, { version: STARTUP + 9 });
  expect(readType(login[0])).toBe("v");
});

test("the PostgreSQL relay answers a GSS encryption request that arrives byte by byte", async () => {
  const socket = net.connect(run.relayed);
  const answer = once(socket, "data");
  for (const byte of encode("", int32(GSS)))
    await new Promise((done) => socket.write(Buffer.of(byte), () => setTimeout(done, 5)));
  expect(String(await answer)).toBe("N");
  socket.destroy();
});

async function logIn(options) {
  const client = new pg.Client({ ...run.gateway.address, user: "postgres", database: "app", ...options });
  onTestFinished(() => client.end());
  await client.connect();
  return client;
}

test.each(["ci_user", `it's "odd"`])(
  "the PostgreSQL gateway creates a role that can own tables for the unknown user %s",
  async (user) => {
    const database = `owned_${user.length}`;
    await (await logIn()).query(`create database ${database}`);
    await logIn({ user, database });
    const client = await logIn({ user, database });
    await client.query(`create temp table owned (); alter table owned owner to ${pg.escapeIdentifier(user)}`);
    expect((await client.query("select current_user")).rows).toEqual([{ current_user: user }]);
  },
);

test("the PostgreSQL relay moves a connection to another database only after its transaction, and keeps its settings and prepared statements", async () => {
  const sessions = new MovableSessions();
  let database = "app";
  const logins = { resolve: () => ({ user: "postgres", database }) };
  const client = await logIn({
    port: await run.gateway.listen(sessions.wrap((wire) => run.gateway.server.acceptWith(logins, wire))),
  });
  const read = async () =>
    (await client.query({ name: "where", text: "select current_database() || current_setting('work_mem') as at" }))
      .rows[0].at;
  await client.query("create database moved");
  await client.query("set work_mem = '7MB'");
  expect(await read()).toBe("app7MB");
  database = "moved";
  sessions.reconnect();
  expect(await read()).toBe("moved7MB");
  await client.query("begin");
  database = "app";
  sessions.reconnect();
  expect(await read()).toBe("moved7MB");
  await client.query("commit");
  expect(await read()).toBe("app7MB");
});

test("the PostgreSQL gateway reports an auto-created user that would bypass row-level security, even if the policy is added after login", async () => {
  const failures = [];
  const gateway = await openGateway(run.server.folder, {
    isParallel: true,
    fail: ({ message }) => failures.push(message),
  });
  const makeClient = () => new pg.Client({ ...gateway.address, user: "shop", database: "app" }).on("error", () => {});
  const first = makeClient();
  await first.connect();
  await first.query("create table notes (owner text); create policy own on notes using (owner = current_user)");
  await expect(makeClient().connect()).rejects.toThrow();
  expect(failures.splice(0)).toEqual([expect.stringContaining("CREATE ROLE shop")]);
  await gateway.close();
  expect(failures).toEqual([expect.stringContaining("CREATE ROLE shop")]);
});
