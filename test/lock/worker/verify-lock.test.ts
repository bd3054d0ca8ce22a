import { expect, test } from "vitest";
import { capabilitiesOfLock, validateLockInterface } from "../../../harness/lock/worker/verify-lock.ts";

const lock = {
  capabilities: { renewal: "none", fencing: "none", nodes: 1, client: "any" },
  acquire: () => {},
  release: () => {},
  redisKeys: (key: string): unknown => [{ node: 1, db: 0, key: `p:${key}` }],
  close: async () => {},
};
const verify = (over: object) => validateLockInterface({ ...lock, ...over }, "my.ts");
const saying = (over: object) => () => verify({ capabilities: { ...lock.capabilities, ...over } });
const naming = (redisKeys: (key: string) => unknown) => () => verify({ redisKeys });

test("validating a user's lock accepts one that implements the lock interface", () => {
  expect(verify({})).toMatchObject({ capabilities: lock.capabilities });
  expect(verify({ capabilities: {} })).toBeDefined();
  expect(verify({ redisKeys: () => [] })).toBeDefined();
});

test.each([
  [{ renewal: "sometimes" }, 'renewal: "sometimes", and it must be "auto" or "manual" or "none"'],
  [{ fencing: 1 }, 'fencing: 1, and it must be "atomic" or "non-atomic" or "none"'],
  [{ lease: null }, 'lease: null, and it must be "ttl" or "connection" or "never"'],
  [{ nodes: "many" }, 'nodes: "many", and it must be a number from 1'],
  [{ nodes: 0 }, "nodes: 0, and it must be a number from 1"],
  [{ nodes: Number.NaN }, "nodes: NaN, and it must be a number from 1"],
  [{ client: 3 }, 'client: 3, and it must be a string such as "ioredis 6"'],
  [{ decides: "no" }, 'decides: "no", and it must be true or false'],
  [{ budgetMs: -1 }, "budgetMs: -1, and it must be a number of ms above 0"],
])(
  "a lock that declares the invalid capabilities %j is rejected with the given and the allowed values",
  (over, flaw) => {
    expect(saying(over)).toThrow(`the \`capabilities\` of my.ts say ${flaw}`);
  },
);

test("a lock that declares manual renewal is rejected if it has no extend method", () => {
  expect(saying({ renewal: "manual" })).toThrow("my.ts declares manual renewal, but its lock has no `extend`");
});

test("a lock with an extend method has manual renewal, unless it declares automatic renewal", () => {
  const renewalOf = (over: object) => capabilitiesOfLock(verify(over)).renewal;
  const extend = () => {};
  const auto = { ...lock.capabilities, renewal: "auto" };
  expect(renewalOf({ extend })).toBe("manual");
  expect(renewalOf({ extend, capabilities: {} })).toBe("manual");
  expect(renewalOf({ extend, capabilities: auto })).toBe("auto");
  expect(renewalOf({})).toBe("none");
});

test.each([
  [
    () => {
      throw new Error("boom");
    },
    "redisKeys of my.ts threw: boom",
  ],
  [() => "k1", 'redisKeys of my.ts returned "k1"; it must return a list of { node, db, key }'],
  [() => undefined, "redisKeys of my.ts returned nothing; it must return a list of { node, db, key }"],
  [async () => [], "redisKeys of my.ts returned a promise; it must return a list of { node, db, key }"],
  [() => ["k1"], 'redisKeys of my.ts returned ["k1"]; it must return a list of { node, db, key }'],
  [
    () => [{ node: 0, db: 0, key: "k" }],
    'redisKeys of my.ts returned [{"node":0,"db":0,"key":"k"}]; the first node has the number 1',
  ],
])("a lock whose redisKeys() throws or returns an invalid value is rejected: %s", (redisKeys, flaw) => {
  expect(naming(redisKeys)).toThrow(flaw);
});
