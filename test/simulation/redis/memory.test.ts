import { expect, test } from "vitest";
import { RedisModel } from "../../../harness/simulation/redis/model.ts";

const VALUE = "x".repeat(10_000);

/** Creates a server with memory for three values, filled with a, b and c. Only b and c have a TTL. */
function filled(policy) {
  const clock = { ms: 0 };
  const model = new RedisModel({ nowMs: () => clock.ms, schedule: () => () => {} });
  let reply = "";
  const connection = model.connect(
    (bytes) => (reply = String(bytes)),
    () => {},
  );
  const send = (...lines) => {
    for (const line of lines) connection.receive(Buffer.from(`${line}\r\n`));
    return reply.trim();
  };
  send(`SET a ${VALUE}`, `SET b ${VALUE} EX 900`, `SET c ${VALUE} EX 500`);
  send(`CONFIG SET maxmemory 1035000 maxmemory-policy ${policy}`);
  const keys = () => send("PING") && [...model.entries()].map(({ key }) => key).join("");
  return { send, keys, clock };
}

test.each([
  ["allkeys-lru", ["GET a", "EXISTS b"], /^acd$/],
  ["volatile-lru", ["GET b"], /^abd$/],
  ["volatile-ttl", ["GET c"], /^abd$/],
  ["allkeys-lfu", ["GET c", "GET c", "GET a", "GET a"], /^acd$/],
  ["volatile-lfu", ["GET b", "GET b", "GET c"], /^abd$/],
  ["volatile-random", [], /^a[bc]d$/],
  ["allkeys-random", [], /^...$/],
  ["noeviction", [], /^abcd$/],
])("simulated Redis with the eviction policy %s, after the commands %j, keeps the keys %s", (policy, uses, kept) => {
  const { send, keys } = filled(policy);
  send(...uses, `SET d ${VALUE}`);
  expect(keys()).toMatch(kept);
});

test("a full simulated Redis rejects writes with OOM until keys are deleted or expire", () => {
  const { send, clock } = filled("noeviction");
  expect([send(`RPUSH d ${VALUE}`), send("SET e 1").slice(0, 4), send("DEL a"), send("SET e 1")]).toEqual([
    ":1",
    "-OOM",
    ":1",
    "+OK",
  ]);
  expect(send(`HSET f field ${VALUE}`, "SET g 1")).toMatch(/^-OOM/);
  clock.ms = 600_000;
  expect(send("SET g 1")).toBe("+OK");
});

test("simulated Redis with volatile-lru returns OOM once no key with a TTL is left to evict", () => {
  const { send, keys } = filled("volatile-lru");
  expect(send(`SET d ${VALUE.repeat(3)}`, "SET e 1")).toMatch(/^-OOM/);
  expect([keys(), send("INFO stats")]).toEqual(["ad", expect.stringContaining("evicted_keys:2")]);
});

test("simulated Redis completes a transaction even if it exceeds maxmemory midway", () => {
  const { send } = filled("noeviction");
  expect(send("MULTI", `SET d ${VALUE}`, `SET e ${VALUE}`, "EXEC")).toBe("*2\r\n+OK\r\n+OK");
});
