// @module-tag gate
// @module-tag own-process

import childProcess from "node:child_process";
import crypto from "node:crypto";
import dgram from "node:dgram";
import dns from "node:dns";
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import { register } from "node:module";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { finished } from "node:stream/promises";
import { promisify } from "node:util";
import workerThreads from "node:worker_threads";
import zlib from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { VirtualNetwork } from "../../harness/simulation/net/network.ts";
import { callerIn } from "../../harness/simulation/node/escapes.ts";
import { prepareThread } from "../../harness/simulation/node/replace-globals.ts";
import { guardAddon } from "../../harness/simulation/scene/addons.ts";
import { Loader, prepareLoader } from "../../harness/simulation/scene/loader.ts";
import { setSimulation } from "../../harness/simulation/time/current-simulation.ts";
import { useImmediates, VirtualProcess, VirtualTime } from "../../harness/simulation/time/virtual-time.ts";

const trueSetTimeout = setTimeout;
// A library may capture node:net's functions before the simulator patches them. This listener detects any real
// connection.
const { connect: trueConnect, createServer: trueCreateServer } = net;
let connections = 0;
const listener = trueCreateServer(() => connections++).listen(0, "127.0.0.1");
await once(listener, "listening");
afterAll(() => listener.close());

const orderInNode = String(
  childProcess.execFileSync(process.execPath, ["-e", `(${orderOfClose})().then(console.log)`]),
);

// Patching Node's built-ins is safe here, because each test file has its own process.
await prepareThread();
const { Redis } = await import("ioredis");

const folder = fs.mkdtempSync(join(tmpdir(), "holdfast-escapes-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

/** Runs `act` in a simulated worker. Returns its result, or "too late" if another process's event ran first. */
async function inWorker(act: () => unknown): Promise<unknown> {
  const time = new VirtualTime();
  setSimulation({ time, network: new VirtualNetwork(time, () => 0), random: () => 0.5 });
  const worker = new VirtualProcess("worker:1", time);
  let result: unknown = "too late";
  const run = async () => {
    const value = await act();
    if (time.current === worker) result = value;
  };
  time.at(0, run, worker);
  time.at(1, () => {});
  await time.run();
  return result;
}

test("node:net functions captured before the simulation starts still use the simulated network", async () => {
  const { port } = listener.address();
  const refused = inWorker(() => once(trueConnect(port, "127.0.0.1"), "connect").catch(({ code }) => code));
  expect(await refused).toBe("ECONNREFUSED");
  // Listening can succeed only on the simulated network, because the real port is taken.
  const listens = inWorker(() => once(trueCreateServer().listen(port, "127.0.0.1"), "listening"));
  expect(await listens).toEqual([]);
  expect(connections).toBe(0);
});

test("asynchronous file writes in a simulated process take no virtual time", async () => {
  const log = join(folder, "logs/log");
  const written = inWorker(async () => {
    await fs.promises.mkdir(join(folder, "logs"));
    await fs.promises.writeFile(log, ["a", "b"]);
    await promisify(fs.appendFile)(log, "c");
    const stream = fs.createWriteStream(log, { flags: "a" });
    stream.write("d");
    await finished(stream.end("e"));
    const handle = await fs.promises.open(log, "a+");
    await handle.appendFile("f");
    await handle.write("g");
    await handle.sync();
    const { bytesRead } = await handle.read({ position: 0 });
    await finished(handle.createWriteStream().end(String(bytesRead)));
    await handle.close();
    return await text(fs.createReadStream(log));
  });
  expect(await written).toBe("abcdefg7");
});

test.each<[string, () => unknown, unknown]>([
  ["fs.stat of no file", () => promisify(fs.stat)(join(folder, "none")).catch(({ code }) => code), "ENOENT"],
  ["fs.exists", () => promisify(fs.exists)(folder), true],
  ["zlib.gzip", () => promisify(zlib.gzip)("a"), zlib.gzipSync("a")],
  ["crypto.pbkdf2", () => promisify(crypto.pbkdf2)("a", "b", 1, 8, "sha1"), crypto.pbkdf2Sync("a", "b", 1, 8, "sha1")],
  ["crypto.randomFill", () => promisify(crypto.randomFill)(Buffer.alloc(1)), Buffer.of(128)],
  ["crypto.subtle.digest", async () => (await crypto.subtle.digest("SHA-1", Buffer.of(1))).byteLength, 20],
  ["dns.lookup", () => promisify(dns.lookup)("localhost"), { address: "127.0.0.1", family: 4 }],
  ["dns.promises.lookup", () => dns.promises.lookup("::1", { all: true }), [{ address: "::1", family: 6 }]],
])("in a simulated process, %s completes without taking virtual time", async (_, act, expected) => {
  expect(await inWorker(act)).toEqual(expected);
});

test("Web Crypto key derivation and encryption work in a simulated process, and complete in call order", async () => {
  const { subtle } = crypto;
  const iv = Buffer.alloc(12);
  const aes = { name: "AES-GCM", length: 256, iv };
  const pbkdf2 = (iterations: number) => ({ name: "PBKDF2", hash: "SHA-1", salt: iv, iterations });
  const seen = await inWorker(async () => {
    const password = await subtle.importKey("raw", Buffer.from("a"), "PBKDF2", false, ["deriveBits", "deriveKey"]);
    const first = await Promise.race([20_000, 1].map((count) => subtle.deriveBits(pbkdf2(count), password, 64)));
    const key = await subtle.deriveKey(pbkdf2(1), password, aes, true, ["encrypt", "wrapKey", "unwrapKey"]);
    const wrapped = await subtle.wrapKey("raw", key, key, aes);
    const copy = await subtle.unwrapKey("raw", wrapped, key, aes, aes, false, ["decrypt"]);
    const opened = await subtle.decrypt(aes, copy, await subtle.encrypt(aes, key, Buffer.from("ann")));
    const forged = await subtle.decrypt(aes, copy, Buffer.alloc(20)).catch(({ name }) => name);
    return [Buffer.from(first), `${Buffer.from(opened)}`, forged];
  });
  expect(seen).toEqual([crypto.pbkdf2Sync("a", iv, 20_000, 8, "sha1"), "ann", "OperationError"]);
});

test("a zlib stream takes no virtual time, and can be destroyed mid-write", async () => {
  const unzip = (bytes: Buffer) => text(zlib.createGunzip().end(bytes)).catch(({ code }) => code);
  const results = inWorker(() => {
    const destroyed = zlib.createGzip();
    destroyed.write("a");
    destroyed.destroy();
    return Promise.all([unzip(zlib.gzipSync("a".repeat(99_999))), unzip(Buffer.from("plain"))]);
  });
  expect(await results).toEqual(["a".repeat(99_999), "Z_DATA_ERROR"]);
});

test.each<[string, () => unknown]>([
  ["fetch", () => fetch("http://example.invalid")],
  ["https.get", () => https.get("https://example.invalid")],
  ["dgram.Socket.bind", () => dgram.createSocket("udp4").bind(0, "127.0.0.1")],
  ["dns.lookup", () => promisify(dns.lookup)("example.invalid")],
  ["dns.promises.resolve4", () => dns.promises.resolve4("example.invalid")],
  ["crypto.subtle.generateKey", () => crypto.subtle.generateKey("Ed448", false, ["sign"])],
  ["crypto.subtle.sign with ECDSA", () => crypto.subtle.sign("ECDSA", {} as never, Buffer.alloc(1))],
  ["crypto.subtle.encrypt with RSA-OAEP", () => crypto.subtle.encrypt("rsa-oaep", {} as never, Buffer.alloc(1))],
  ["crypto.subtle.wrapKey with RSA-OAEP", () => crypto.subtle.wrapKey("raw", {}, {}, { name: "RSA-OAEP" })],
  ["child_process.execFile", () => promisify(childProcess.exec)("true")],
  ["child_process.execSync", () => childProcess.execSync("true")],
  ["child_process.spawnSync", () => childProcess.spawnSync("true")],
  ["Atomics.wait", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)],
  ["worker_threads.Worker", () => new workerThreads.Worker("", { eval: true })],
])("calling the unsupported API %s ends the simulation, even if the caller catches the error", async (name, act) => {
  const caught = () => Promise.allSettled([Promise.resolve().then(act)]);
  await expect(inWorker(caught)).rejects.toThrow(`The file ${import.meta.filename} calls ${name}, which cannot`);
});

test("async calls to a CPU-only native addon such as bcrypt complete in call order and take no virtual time", async () => {
  const addon = guardAddon("/app/node_modules/bcrypt/build/bcrypt_lib.node", {
    byPromise: (ms) => new Promise((resolve) => trueSetTimeout(resolve, ms, ms)),
    byCallback: (ms, done) => void trueSetTimeout(done, ms, null, ms),
  });
  const order = inWorker(async () => {
    const seen = [];
    const calls = [addon.byPromise(30), promisify(addon.byCallback)(20), addon.byPromise(1)];
    await Promise.all(calls.map((call) => call.then((ms) => seen.push(ms))));
    return seen;
  });
  expect(await order).toEqual([30, 20, 1]);
});

test("an unknown native addon's properties can be read, but calling it ends the simulation", async () => {
  const addon = guardAddon("/app/node_modules/db/db.node", { OPEN: 1, inner: { Database: class {} } });
  expect(await inWorker(() => [addon.OPEN, typeof addon.inner.Database.prototype])).toEqual([1, "object"]);
  await expect(inWorker(() => new addon.inner.Database())).rejects.toThrow("calls Database of the native addon /app/");
});

test("a simulation stops the sharp addon from writing to the real disk", async () => {
  const sharp = guardAddon("/app/node_modules/@img/sharp-linux-x64/lib/sharp.node", { pipeline() {} });
  await expect(inWorker(() => sharp.pipeline({ fileOut: "a.png" }, () => {}))).rejects.toThrow("on a file");
});

test("the error for an API that cannot be simulated names the calling package", async () => {
  const connect = () => new Redis({ tls: {} }).on("error", () => {});
  await expect(inWorker(connect)).rejects.toThrow("The package ioredis calls tls.connect");
});

test.each([
  ["send (/app/node_modules/a/node_modules/@b/c/index.js:1:2)", "The package @b/c"],
  ["file:///my%20app/lock.mjs?copy=1&start=2:3:4", "The file /my app/lock.mjs"],
  ["node:internal/util:1:2", "The code under test"],
])("callerIn turns the stack frame %s into the name of the calling package or file", (frame, caller) => {
  expect(callerIn(`Error\n    at /escapes.js:1:1\n    at ${frame}`)).toBe(caller);
});

test.each([
  { hooks: false, immediates: false },
  { hooks: false, immediates: true },
  { hooks: true, immediates: false },
  { hooks: true, immediates: true },
])("import() in a simulated process takes no virtual time: %o", async ({ hooks, immediates }) => {
  const own = fs.mkdtempSync(join(folder, "modules-"));
  // The `import()` is in a separate file, because Vitest would rewrite it in a test file.
  fs.writeFileSync(join(own, "lock.cjs"), 'module.exports = async () => (await import("./a.mjs")).value;');
  fs.writeFileSync(join(own, "a.mjs"), 'export { value } from "./b.cjs";');
  fs.writeFileSync(join(own, "b.cjs"), "exports.value = 7;");
  if (hooks) register("data:text/javascript,");
  useImmediates(immediates);
  await prepareLoader();
  const loader = new Loader({ isShared: () => false, outside: (work) => work(), provided: {}, global: globalThis });
  expect(await inWorker((await loader.load(join(own, "lock.cjs"))) as () => unknown)).toBe(7);
});

/**
 * Lists the order of an immediate and of a client socket's `close`. It also runs in a plain Node process, so it imports
 * nothing.
 */
async function orderOfClose(): Promise<string> {
  const { connect, createServer } = process.getBuiltinModule("net");
  const server = createServer((socket) => socket.end());
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const order: string[] = [];
  const client = connect(server.address().port, "127.0.0.1").resume();
  client.on("end", async () => {
    client.destroy();
    await null;
    setImmediate(() => order.push("immediate"));
  });
  await new Promise((resolve) => client.on("close", resolve));
  server.close();
  return [...order, "close"].join();
}

test("a socket emits close after pending immediates, as in Node", async () => {
  expect([orderInNode, await inWorker(orderOfClose)]).toEqual(["immediate,close\n", "immediate,close"]);
});

test("UDP packets are dropped", async () => {
  const sent = inWorker(async () => {
    const socket = dgram.createSocket("udp4").unref();
    const send = promisify(socket.send.bind(socket));
    const sizes = [
      await send("a:1|c", listener.address().port, "127.0.0.1"),
      await send(Buffer.alloc(9), 2, 3, listener.address().port, "127.0.0.1"),
    ];
    await promisify(socket.connect.bind(socket))(listener.address().port, "127.0.0.1");
    sizes.push(await send(["a", "b"]));
    expect(() => socket.address()).toThrow();
    socket.close();
    return sizes;
  });
  expect(await sent).toEqual([5, 3, 2]);
});
