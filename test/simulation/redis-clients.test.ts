// @module-tag own-process

import { once } from "node:events";
import { createRequire } from "node:module";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { patchRedisClients } from "../../harness/simulation/node/redis-clients.ts";
import { setSimulation } from "../../harness/simulation/time/current-simulation.ts";

patchRedisClients();
const require = createRequire(import.meta.url);
const { createClient, defineScript } = require("@redis/client");
const classOf = (options?: object): unknown => createClient(options).constructor;

test("clients with the same commands share a class, but not their options", () => {
  const withScript = (SCRIPT: string) => ({ scripts: { own: defineScript({ SCRIPT, NUMBER_OF_KEYS: 0 }) } });
  const different = [undefined, { RESP: 2 }, { modules: { own: {} } }, withScript("return 1"), withScript("return 2")];
  const classes = different.map(classOf);
  expect(new Set(classes).size).toBe(different.length);
  const client = createClient({ socket: { port: 2 } });
  expect(client.constructor).toBe(classes[0]);
  expect(client.options.socket.port).toBe(2);
});

test("a command that node-redis 5 writes after a reset is reported on the next connection", async () => {
  const { createClient } = createRequire(require.resolve("redis5"))("@redis/client");
  const onConfusedClient = vi.fn();
  setSimulation({ time: { current: { onConfusedClient } } });
  const connections = [];
  const server = net.createServer((socket) => connections.push(socket.on("error", () => {}))).listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = { host: "127.0.0.1", port: server.address().port };
  const client = await createClient({ socket, disableClientInfo: true })
    .on("error", () => {})
    .connect();
  await vi.waitUntil(() => connections.length > 0);
  await sleep(1);
  connections[0].resetAndDestroy();
  client.ping().catch(() => {});
  await vi.waitUntil(() => onConfusedClient.mock.calls.length > 0, { timeout: 20_000 });
  expect(onConfusedClient.mock.calls).toEqual([[expect.stringMatching(/^node-redis 5\./)]]);
  client.destroy();
  server.close();
});
