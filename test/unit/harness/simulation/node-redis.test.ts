import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { patchNodeRedis } from "../../../../harness/simulation/node/node-redis.ts";

patchNodeRedis();
const { createClient, defineScript } = createRequire(import.meta.url)("@redis/client");
const classOf = (options?: object): unknown => createClient(options).constructor;

test("patchNodeRedis reuses one class for clients with the same commands, while each keeps its own options", () => {
  const withScript = (SCRIPT: string) => ({ scripts: { own: defineScript({ SCRIPT, NUMBER_OF_KEYS: 0 }) } });
  const different = [undefined, { RESP: 3 }, { modules: { own: {} } }, withScript("return 1"), withScript("return 2")];
  const classes = different.map(classOf);
  expect(new Set(classes).size).toBe(different.length);
  const client = createClient({ socket: { port: 2 } });
  expect(client.constructor).toBe(classes[0]);
  expect(client.options.socket.port).toBe(2);
});
