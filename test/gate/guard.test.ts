import { once } from "node:events";
import net from "node:net";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { interceptConnect } from "../../harness/core/intercept-connect.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { terminateTls } from "../../harness/core/tls/terminate.ts";
import { openConnectionGuard } from "../../harness/sandbox/servers/guard.ts";
import { until } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const supervisor = await startSupervisor({ runId: `guard-${process.pid}` });
afterAll(() => supervisor.close());

/** Runs a line of code under the guard, against a server that records what it gets. `to` is the address of this server. */
async function runGuarded(code, { isTls, isUnix, kinds = ["redis", "postgres"], allow, give } = {}) {
  const head =
    'const [net, tls, to] = [require("net"), require("tls"), JSON.parse(process.argv[2])]; const end = () => process.exit();';
  const cwd = project({ "main.cjs": `${head}\n${code}` }, ["pg"]);
  const seen = { received: "", refusal: undefined };
  let isClosed = false;
  const server = net.createServer((plain) => {
    const socket = isTls ? terminateTls().decrypt(plain) : plain;
    socket.on("error", () => {}).on("close", () => (isClosed = true));
    socket.on("data", (bytes) => {
      seen.received += bytes;
      if (seen.received.length > 3) socket.destroy();
    });
  });
  onTestFinished(() => server.close());
  const path = join(cwd, "server.sock");
  await once(isUnix ? server.listen(path) : server.listen(0, "127.0.0.1"), "listening");
  const to = isUnix ? { path } : { host: "127.0.0.1", port: server.address().port };
  const onRefusal = ({ message }) => (seen.refusal = message);
  const guard = openConnectionGuard({
    project: { cwd, environment: {}, commands: [], given: give?.(to) },
    kinds,
    addresses: [],
    supervisor,
    onRefusal,
  });
  if (allow) guard.allow(allow(to));
  await execa("node", ["main.cjs", JSON.stringify(to)], { cwd, env: guard.variables });
  await until(() => isClosed);
  guard.check();
  guard.close();
  return { ...seen, address: to.path ?? `localhost:${to.port}` };
}

const sending = (text, socket = "net.connect(to)") =>
  `${socket}.on("error", end).resume().write(${JSON.stringify(text)});`;
const PING = "*1\r\n$4\r\nPING\r\n";
const PG = 'new (require("pg").Client)({ ...to, user: "shop" }).connect().catch(end);';

test.each([
  ["ioredis", 'new (require("ioredis"))(to).on("error", end);'],
  [
    "ioredis with TLS",
    'new (require("ioredis"))({ ...to, tls: { rejectUnauthorized: false } }).on("error", end);',
    { isTls: true },
  ],
  [
    "node-redis at a Unix socket",
    'require("redis").createClient({ socket: to }).on("error", end).connect();',
    { isUnix: true },
  ],
  [
    "TLS around a socket",
    sending(PING, "tls.connect({ socket: net.connect(to), rejectUnauthorized: false })"),
    { isTls: true },
  ],
  ["an inline command", sending("FLUSHALL\r\n")],
  ["a long inline command", sending(`SET a ${"x".repeat(200_000)}\r\n`)],
  ["pg", PG],
  ["pg with TLS", PG.replace("...to", "...to, ssl: true")],
  [
    "a client of the run's port on another address",
    sending(PING),
    { allow: ({ port }) => ({ host: "127.0.0.2", port }) },
  ],
])(
  "the database connection guard blocks %s before its first byte, and reports the address and source line",
  async (_, code, options) => {
    const { received, refusal, address } = await runGuarded(code, options);
    expect(received).toBe("");
    expect(refusal).toContain(`at ${address}.`);
    expect(refusal).toContain("opened at main.cjs:2.");
  },
);

test("the database connection guard blocks a Redis command that is split across writes", async () => {
  const code =
    'const socket = net.connect(to).on("error", end); socket.write("*", () => socket.write("1\\r\\n$4\\r\\nPING\\r\\n"));';
  expect(await runGuarded(code)).toMatchObject({ received: "*", refusal: expect.stringContaining("Redis") });
});

test.each([
  ["a private server", PING, { allow: (to) => to }],
  ["a URL of --env", PING, { give: ({ port }) => ({ CACHE: `redis://localhost:${port}` }) }],
  ["a socket of --env", PING, { isUnix: true, give: ({ path }) => ({ CACHE: path }) }],
  ["PostgreSQL without --postgres", "\0\0\0\x10\0\x03\0\0user\0a\0\0", { kinds: ["redis"] }],
  ["HTTP", "GET / HTTP/1.1\r\n\r\n"],
  ["memcached", "get a\r\n"],
  ["Kafka", "\0\0\0\x0e\0\x03\0\0\0\0\0\x01"],
])("the database connection guard allows a connection to %s", async (_, text, options) => {
  expect(await runGuarded(sending(text), options)).toMatchObject({ received: text, refusal: undefined });
});

test.each([
  ["options", 'net.connect({ ...to, host: "127.0.0.2" }, connected)'],
  ["a port and a host", 'new net.Socket().connect(to.port, "127.0.0.2", connected)'],
])(
  "the database connection guard checks the final address when another interceptor redirects a connect() with %s",
  async (_, socket) => {
    const code = `const patch = net.Socket.prototype.connect;
(${interceptConnect})(net.Socket.prototype, () => ({ to }));
require("assert").equal(net.Socket.prototype.connect, patch);
function connected() { this.write(${JSON.stringify(PING)}); }
${socket}.on("error", end);`;
    const { received, refusal, address } = await runGuarded(code);
    expect([received, refusal]).toEqual(["", expect.stringContaining(`at ${address}.`)]);
  },
);
