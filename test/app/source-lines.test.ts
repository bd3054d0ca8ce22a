// @module-tag gate
// @module-tag build

import { once } from "node:events";
import net from "node:net";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { resolveDistFile } from "../../harness/core/folders.ts";
import { encode, encodeStartup } from "../../harness/postgres/protocol.ts";
import { SourceLineFinder } from "../../harness/service/host/places.ts";
import { SETTINGS_VARIABLE } from "../../harness/service/host/preload/settings.ts";

const CLIENT = `let socket;
process.on("message", ({ port, bytes }) => {
  if (port) socket = require("net").connect(port, "127.0.0.1");
  socket.write(Buffer.from(bytes), () => process.send("sent"));
});`;

async function listen() {
  const server = net.createServer((socket) => socket.on("error", () => {}));
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server;
}

test("a database connection opened while Holdfast captures source lines still works after capturing ends", async () => {
  const [control, database] = [await listen(), await listen()];
  const env = { [SETTINGS_VARIABLE]: JSON.stringify({ placesPort: control.address().port }) };
  const preload = resolveDistFile("harness/service/host/preload/entry.js");
  const child = execa(process.execPath, ["--require", preload, "-e", CLIENT], { env, ipc: true, reject: false });
  onTestFinished(() => void child.kill());
  const send = async (message) => (await Promise.all([child.getOneMessage(), child.sendMessage(message)]))[0];
  const connect = () => send({ port: database.address().port, bytes: encodeStartup([["user", "ann"]]) });
  const finder = new SourceLineFinder();
  const [[socket]] = await Promise.all([once(control, "connection"), connect()]);
  finder.add("server", socket);
  await finder.begin();
  await connect();
  await finder.finish([], ".");
  expect(await send({ bytes: encode("Q", "SELECT 1") })).toBe("sent");
});
