import { expect, test } from "vitest";
import { crossSlotWarnings } from "../../harness/lock/cluster-warnings.ts";
import { crossSlot, keySlot } from "../../harness/redis/cluster-slots.ts";

test("keySlot matches Redis's CLUSTER KEYSLOT, including hash tags", () => {
  expect(["123456789", "foo", "{foo}:x", "a{foo}{bar}"].map(keySlot)).toEqual([0x31c3, 12_182, 12_182, 12_182]);
  expect(keySlot("{}{foo}")).not.toBe(12_182);
  expect(keySlot("a{{foo}}")).toBe(keySlot("{foo"));
});

test.each([
  [["mget a b"], { command: "MGET", keys: ["a", "b"] }],
  [["EVALSHA 0f 3 {a}1 {a}2 b x"], { command: "EVALSHA", keys: ["{a}1", "b"] }],
  [["MULTI", "SET a 1", "INCR b", "EXEC"], { command: "MULTI", keys: ["a", "b"] }],
  [["XREAD COUNT 1 STREAMS a b 0 0"], { command: "XREAD", keys: ["a", "b"] }],
  [["MSET {a}1 x {a}2 y"], undefined],
  [["EVAL script 1 a b"], undefined],
  [["SUBSCRIBE a b"], undefined],
  [["JSON.SET a b c"], undefined],
  [["EVAL"], undefined],
])("crossSlot predicts whether Redis Cluster rejects %j with CROSSSLOT", (requests, refused) => {
  expect(crossSlot(requests.map((request) => request.split(" ")))).toEqual(refused);
});

test("CROSSSLOT warnings cover a lock's direct commands, but not those inside its Lua scripts", () => {
  const sentBy = (client) => [{ detail: { kind: "command", client, command: "DEL", args: ["a", "b"] } }];
  expect(crossSlotWarnings("mine", sentBy("lua"))).toEqual([]);
  expect(crossSlotWarnings("mine", sentBy("127.0.0.1:5000"))).toEqual([
    expect.stringMatching(/^mine: Redis Cluster would refuse DEL with CROSSSLOT: the keys "a" and "b"/),
  ]);
});
