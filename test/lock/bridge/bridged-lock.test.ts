import { resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isBridged } from "../../../harness/contracts/module-ref.ts";
import { createFailureChannel } from "../../../harness/core/waiting.ts";
import { createNonJavaScriptLock } from "../../../harness/lock/bridge/bridged-lock.ts";

const path = resolve("test/fixtures/locks/bridged/scripted-bridge.mjs");
const { signal } = new AbortController();

async function start({ node = {}, interpreter = process.execPath, onFailure = undefined } = {}) {
  const nodes = [{ host: "127.0.0.1", port: 1, db: 0, ...node }];
  const context = { nodes, keyPrefix: "p:", clock: Date, options: {} };
  const lock = await createNonJavaScriptLock({ path, options: { bridge: true, interpreter } }, context, onFailure);
  onTestFinished(() => lock.close());
  return { lock, acquire: (key) => lock.acquire(key, 1_000, { signal }) };
}

test("calls to a lock in another language run concurrently, even for one lock name, and report the subprocess's own timings", async () => {
  const { lock, acquire } = await start();
  const [first, refused, second] = await Promise.all(["free", "held", "free"].map(acquire));
  expect(refused).toEqual({ outcome: "refused", tookNs: 33 });
  for (const grant of [second, first]) {
    expect(grant).toMatchObject({ outcome: "granted", tookNs: 11 });
    expect(await lock.release("free", grant.token)).toEqual({ outcome: "released", tookNs: 22 });
  }
});

test("a lock in another language that rethrows its job's error counts as released", async () => {
  const { lock, acquire } = await start();
  const { token } = await acquire("free");
  expect(await lock.release("free", token, { error: new Error("no mail") })).toMatchObject({ outcome: "released" });
});

test("a lock in another language gets the login, TLS and database in REDIS_URL, and its error fails the acquire", async () => {
  const { acquire } = await start({ node: { tls: true, username: "ann", password: "a/b@c", db: 3 } });
  expect(await acquire("address")).toMatchObject({
    outcome: "failed",
    error: { message: "rediss://ann:a%2Fb%40c@127.0.0.1:1/3" },
  });
});

test.each([
  ["prints", "wrote hello, which is not a valid bridge message"],
  ["exits", "ended with code 3"],
])("a lock's subprocess that %s unexpectedly is reported as a failure", async (key, said) => {
  const { broken, breakWith } = createFailureChannel();
  void (await start({ onFailure: breakWith })).acquire(key);
  await expect(broken).rejects.toThrow(said);
});

test("the error for a lock whose interpreter is missing names that interpreter", async () => {
  await expect(start({ interpreter: "./no-such-program" })).rejects.toThrow("./no-such-program could not be started");
});

test.each([
  ["/lock.py", {}, true],
  ["/lock", { bridge: true }, true],
  ["/lock", {}, false],
  ["/lock.ts", { bridge: true }, false],
])("the lock file %s with the options %o is treated as written in another language: %s", (path, options, expected) => {
  expect(isBridged({ path, options })).toBe(expected);
});
