// @module-tag gate
// @module-tag build

import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";

const FETCH = 'fetch("http://127.0.0.1:PORT/?token=secret", { method: "PUT" })';
const GET = 'process.getBuiltinModule("http").get("http://127.0.0.1:PORT/")';
const inAction = (call) => `actions: { async save() { try { await ${call}; } catch {} } }`;

test.each([
  ["fetch in an action", inAction(FETCH), "", ":3: The application calls fetch()"],
  ["http.get on a device", `environment: "node", ${inAction(GET)}`, "", "opens a socket"],
  ["fetch on a device without a server", `environment: "node", ${inAction(FETCH)}`, "", "has no server"],
  ["fetch on the server", `environment: "node", server: () => ({ fetch: () => ${FETCH} })`, "", "The server calls"],
  ["UDP", inAction('process.getBuiltinModule("dgram").createSocket("udp4").send("x", PORT, "127.0.0.1")'), "", "UDP"],
  ["a child process", inAction('process.getBuiltinModule("child_process").execSync("true")'), "", "another process"],
])("a simulated sync app cannot reach the real network: %s is blocked", async (_, members, head, words) => {
  let connections = 0;
  const production = createServer((socket) => socket.destroy(void connections++)).listen(0, "127.0.0.1");
  onTestFinished(() => void production.close());
  await once(production, "listening");
  const text = defineTags(members, head).replaceAll("PORT", production.address().port);
  const error = await searchFiles({ "replicas.mjs": text }).catch((thrown) => thrown);
  expect(error).toMatchObject({ exitCode: 64, message: expect.stringContaining(words) });
  expect(error.message).not.toContain("secret");
  expect(connections).toBe(0);
});
