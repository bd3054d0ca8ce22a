import { once } from "node:events";
import { connect } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { startRedisAuthProxy } from "../../../harness/lock/call/login-relay.ts";
import { encodeRequest } from "../../../harness/redis/encode-request.ts";
import { findRedis } from "../../../harness/redis/find.ts";
import { type RedisServer, startRedisServer } from "../../../harness/redis/server.ts";
import { test } from "../../needs-redis.ts";

let supervisor: Supervisor;
let server: RedisServer;
beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `test-relay-${process.pid}` });
  const folder = makeSupervisedTempFolder(supervisor);
  server = await startRedisServer({
    redis: await findRedis(),
    supervisor,
    folder,
    name: "relay",
    password: "of-the-run",
  });
}, 60_000);
afterAll(async () => {
  await server?.stop();
  await supervisor?.close();
});

/** Sends the commands as one pipeline, and returns all replies. */
async function send(commands, { isAdmitted = true, password = "of-the-run" } = {}) {
  const relay = await startRedisAuthProxy({ host: "127.0.0.1", port: server.port, db: 3, password });
  onTestFinished(() => relay.close());
  const socket = connect(relay.address).on("error", () => {});
  if (isAdmitted) relay.admit(socket);
  let replies = "";
  socket.setEncoding("utf8").on("data", (text) => {
    replies += text;
  });
  socket.write(Buffer.concat([...commands, ["QUIT"]].map(encodeRequest)));
  await once(socket, "close").catch(() => {});
  return replies;
}

test.each([
  ["no greeting", []],
  [
    "a login and a database of its own",
    [
      ["auth", "its-own"],
      ["select", "5"],
    ],
  ],
  ["a login in HELLO", [["HELLO", "3", "AUTH", "someone", "its-own"]]],
])(
  "a lock's Redis client that is redirected to the test server uses the test's login and database, even if it connects with %s",
  async (_, greeting) => {
    const replies = await send([...greeting, ["CLIENT", "INFO"], ["ECHO", "grüße"]]);
    expect(replies).toMatch(/ db=3 .*grüße\r\n\+OK\r\n$/s);
    expect(replies).not.toMatch(/^-/m);
  },
);

test("the proxy that adds Redis credentials does not answer a socket that is not on its allowlist", async () => {
  expect(await send([["PING"]], { isAdmitted: false })).toBe("");
});

test("the proxy that adds Redis credentials forwards no command after a failed login", async () => {
  expect(await send([["PING"]], { password: "wrong" })).toBe("");
});
