import { expect, test } from "vitest";
import { ONE_SERVER } from "../../../harness/simulation/scene/redis-layout.ts";
import { Switchboard } from "../../../harness/simulation/scene/switchboard.ts";

/** Returns where the switchboard routes a connection to an undeclared host, given its first bytes. */
function fateOf(bytes) {
  const seen = [];
  const stage = { layout: ONE_SERVER, after: () => () => {}, dialRedis: () => ({ receive: () => seen.push("Redis") }) };
  const watcher = { admit: (_link, _kind, go) => go(), sending() {}, arriving() {} };
  const switchboard = new Switchboard(stage, watcher, (message) => seen.push(message));
  switchboard
    .route(
      undefined,
      "some.example",
      7000,
    )({ lost() {} })
    .receive(Buffer.from(bytes));
  return seen;
}

test.each([
  ["*1\r\n$4\r\nPING\r\n", /^Redis$/],
  ["GET / HTTP/1.1\r\n\r\n", /connects to some\.example:7000.*sim\.service\("some\.example", handler\)/],
  ["\0\0\0\b", /connects to some\.example:7000.*Only Redis, PostgreSQL and HTTP are simulated/],
])("a simulated connection to an unknown host is routed by the protocol of its first bytes %j", (bytes, fate) => {
  expect(fateOf(bytes)).toEqual([expect.stringMatching(fate)]);
});
