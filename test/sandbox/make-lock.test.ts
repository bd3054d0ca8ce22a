import { connect } from "node:net";
import { expect, test } from "vitest";
import { tryMakingLock } from "../../harness/commands/module-probe/make-lock.ts";
import type { LockContext, LockModule } from "../../harness/contracts/lock-adapter.ts";

const make = (createLock: unknown) => tryMakingLock({ createLock } as Partial<LockModule>, "my.ts", {});
const lock = {
  capabilities: { renewal: "manual", fencing: "none", nodes: 1, client: "any" },
  extend: () => {},
  acquire: () => {},
  release: () => {},
  redisKeys: () => [],
  close: async () => {},
};

test.each([
  ["an empty object", () => ({}), "the lock created by my.ts lacks `acquire`, `release`, `redisKeys`"],
  ["null", async () => null, "createLock() in my.ts returned null; it must return a lock, or a promise of one"],
  ["nothing", () => {}, "createLock() in my.ts returned nothing; it must return a lock, or a promise of one"],
  ["no capabilities", () => ({ ...lock, capabilities: null }), "the lock created by my.ts has no `capabilities`"],
  [
    "a key outside of the run's own",
    () => ({ ...lock, redisKeys: (key: string) => [{ node: 1, db: 0, key: `mine:${key}` }] }),
    "my.ts locks the key mine:holdfast-key-1, which does not contain the `keyPrefix` passed to createLock. " +
      "A run may write only keys with that prefix. Include `keyPrefix` in the key",
  ],
])("%s is rejected as a result of createLock", async (_what, createLock, flaw) => {
  expect(await make(createLock)).toEqual({ flaw });
});

test("test-loading a lock module accepts a lock that puts its own prefix before Holdfast's Redis key prefix", async () => {
  const redisKeys = (keyPrefix: string) => (key: string) => [{ node: 1, db: 0, key: `mutex:${keyPrefix}${key}` }];
  const made = await make(({ keyPrefix }: LockContext) => ({ ...lock, redisKeys: redisKeys(keyPrefix) }));
  expect(made.flaw).toBeUndefined();
});

test("test-loading a lock module accepts a valid lock, reads its capabilities and closes it", async () => {
  let isClosed = false;
  const close = async () => {
    isClosed = true;
  };
  expect(await make(() => ({ ...lock, close }))).toEqual({ capabilities: lock.capabilities });
  expect(isClosed).toBe(true);
});

test.each([
  [
    "throws",
    () => {
      throw new Error("no Redis here");
    },
  ],
  ["never resolves", () => new Promise(() => {})],
  [
    "waits for the server's first word",
    ({ nodes: [node] }: LockContext) =>
      new Promise((_, reject) => {
        const socket = connect({ host: node!.host, port: node!.port });
        socket
          .on("data", () => {})
          .on("error", reject)
          .unref();
      }),
  ],
])("test-loading a lock module does not reject a createLock that %s", async (_what, createLock) => {
  expect(await make(createLock)).toEqual({});
});

test("test-loading a lock module does not reject a lock whose close() hangs", async () => {
  expect((await make(() => ({ ...lock, close: () => new Promise(() => {}) }))).flaw).toBeUndefined();
});

test("test-loading a lock module reports no error if the module does not export createLock", async () => {
  expect(await tryMakingLock({}, "my.ts", {})).toEqual({});
});
