import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { applyCallOptionToLocks } from "../../../harness/commands/workloads.ts";
import { createLockAdapterFromCallOption } from "../../../harness/lock/call/call.ts";
import { findNativeClient } from "../../../harness/lock/call/imports.ts";
import { folderForTest } from "../../support/run-harness.ts";

const context = { nodes: [], keyPrefix: "run:", clock: Date, options: {} };
const { signal } = new AbortController();
const make = async (module: Record<string, unknown>, call: string) =>
  await createLockAdapterFromCallOption(module, call, "my.js").createLock(context);

async function cycle(module: Record<string, unknown>, call: string) {
  const lock = await make(module, call);
  const grant = await lock.acquire("a", 1_200, { signal });
  return grant.outcome === "granted" ? (await lock.release("a", grant.token)).outcome : grant.outcome;
}

test.each([
  ["withLock(work, name, ttlMs)", ["run:a", 1_200], true],
  ["withLock(work, name, ttlSeconds)", ["run:a", 2], true],
  ["withLock(work, { key: name, ttlMs, mode: 'a b' })", [{ key: "run:a", ttlMs: 1_200, mode: "a b" }], true],
  ["withLock(work, [name])", [["run:a"]], undefined],
  ["locks.withLock(work, name)", ["run:a"], undefined],
  ["withLock(async () => work(), name)", ["run:a"], undefined],
  [
    "withLock(async ({ held = true }) => { const done = await work(); return held && done; }, name)",
    ["run:a"],
    undefined,
  ],
  ["withLock(work, ttlMs > 0 ? name : null, 'a; default(b)', Math.min(ttlMs, 5))", ["run:a", "a; default(b)", 5], true],
  ["default(work, name)", ["run:a"], undefined],
])("the --call expression %s passes its arguments to the lock function", async (call, expected, keepsTtl) => {
  const calls: unknown[] = [];
  const withLock = (work: (handle: object) => unknown, ...args: unknown[]) => calls.push(args) && work({});
  const module = { withLock, locks: { withLock }, default: withLock };
  expect(await cycle(module, call)).toBe("released");
  expect(calls).toEqual([expected]);
  expect((await make(module, call)).capabilities.keepsTtl).toBe(keepsTtl);
});

test("the release in --call gets the token that the acquire returned or was given", async () => {
  const seen: unknown[] = [];
  const module = { take: async (token?: string) => seen.push(token) && "T", free: (token: string) => seen.push(token) };
  await cycle(module, "token = take(name); free(token)");
  expect(seen.splice(0)).toEqual(["run:a", "T"]);
  await cycle(module, "take(token, name); free(token)");
  expect(seen).toEqual([expect.stringMatching(/^[\da-f-]{36}$/), seen[0]]);
});

test.each([[null], [false], [0], [{ acquired: false }]])(
  "an acquire in --call that returns %j counts as refused",
  async (answer) => {
    expect(await cycle({ take: async () => answer }, "lock = take(name); lock.release()")).toBe("refused");
  },
);

test.each([
  ["withLock", "it lacks the arguments"],
  ["withLock(name, work", "it is not valid JavaScript"],
  ["acquire(ttlMs)", "needs either the `work` callback"],
  ["withLock(name, (work) => work())", "needs either the `work` callback or a second statement"],
  ["withLock(name, ttlMs)", "needs either the `work` callback or a second statement"],
  ["withLock(name); withLock(name, token)", "neither passes nor assigns `token`"],
  ["withLock(name, ttl, work)", "`ttl` is neither an export of my.js (withLock)"],
  ["withLock.run(name, work)", "`withLock.run` in my.js is not a function"],
])("the --call expression %s is rejected", async (call, message) => {
  await expect(make({ withLock() {} }, call)).rejects.toThrow(message);
});

test.each([
  ["new Locks().take(name); new Locks().free(name)", 1],
  ["locks = new Locks(); locks.take(name); locks.free(name)", 1],
  ["mutex = new Locks(name); mutex.take(); mutex.free()", 2],
  ["new Locks(name).take(work)", 2],
])(
  "--call constructs a lock class once, or once per job if the constructor takes the lock's name (%s: %d instances for two jobs)",
  async (call, expected) => {
    let instances = 0;
    class Locks {
      number = ++instances;
      take = (work: unknown) => (typeof work === "function" ? work() : true);
      free() {}
    }
    const lock = await make({ Locks }, call);
    for (const name of ["a", "b"]) expect((await lock.acquire(name, 1_200, { signal })).outcome).toBe("granted");
    expect(instances).toBe(expected);
  },
);

test("a method of module.exports keeps its `this` when --call invokes it", async () => {
  const module = {
    isFree: true,
    withLock(_: string, work: () => unknown) {
      return this.isFree && work();
    },
  };
  expect(await cycle(module, "withLock(name, work)")).toBe("released");
});

test("in a --call expression, `redis` refers to the lock module's own export if it has one, instead of Holdfast's client", async () => {
  const withLock = (client: unknown, _: string, work: () => unknown) => client === "mine" && work();
  expect(await cycle({ withLock, redis: "mine" }, "withLock(redis, name, work)")).toBe("released");
});

test("--call applies to lock files, but not to built-in locks", () => {
  const call = "f(name, work)";
  const own = "./b.js(call=g(name, work))";
  expect(applyCallOptionToLocks(["set-nx", "./a.js", own], call, {})).toEqual(["set-nx", `./a.js(call=${call})`, own]);
  expect(() => applyCallOptionToLocks(["set-nx"], call, {})).toThrow("it needs the file of your lock");
  const origins = { call: { kind: "file", detail: "" }, lock: { kind: "flag", detail: "" } } as const;
  expect(applyCallOptionToLocks(["./adapter.js"], call, origins)).toEqual(["./adapter.js"]);
});

test("a failing lock's advice says that `redis` is the module's own", async () => {
  const withLock = async () => {};
  const adviceOf = async (call: string) =>
    (await make({ withLock, redis: { client: null } }, call)).routine?.setupAdvice;
  expect(await adviceOf("withLock(redis, name, work)")).toContain("my.js itself imports or exports");
  expect(await adviceOf("withLock(name, work)")).toBeUndefined();
});

test.each([
  ['import { GlideClient } from "@valkey/valkey-glide";', "@valkey/valkey-glide"],
  ['import { GlideClient } from "@valkey/valkey-glide"; import { Redis } from "ioredis";', undefined],
])("a native client is recognized in %s", (source, client) => {
  const file = join(folderForTest(), "lock.mjs");
  writeFileSync(file, source);
  expect(findNativeClient(file)).toBe(client);
});
