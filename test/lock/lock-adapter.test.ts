import { expect, test } from "vitest";
import { defineLock, type Lock, type LockContext } from "../../harness/contracts/lock-adapter.ts";

const context: LockContext = { nodes: [], keyPrefix: "", clock: Date, options: {} };
const options = { signal: new AbortController().signal };

/** A typical withLock-style lock, backed by a set of names instead of Redis. */
function makeLock(taken: "throws" | "returns"): { held: Set<string>; lock: Promise<Lock> } {
  const held = new Set<string>();
  async function withLock(name: string, work: () => Promise<void>) {
    if (held.has(name) && taken === "throws") throw new Error(`${name} is locked`);
    if (held.has(name)) return;
    held.add(name);
    try {
      await work();
    } finally {
      held.delete(name);
    }
  }
  const module = defineLock({ using: () => ({ run: withLock, close: () => {} }) });
  return { held, lock: Promise.resolve(module.createLock(context)) };
}

test("the adapter for a withLock(name, work) function holds the lock from acquire until release", async () => {
  const { held, lock } = makeLock("throws");
  const { acquire, release } = await lock;
  const grant = await acquire("a", 1_000, options);
  expect(grant).toMatchObject({ outcome: "granted" });
  expect(held).toEqual(new Set(["a"]));
  expect(await acquire("a", 1_000, options)).toMatchObject({ outcome: "failed", error: new Error("a is locked") });
  const token = "token" in grant ? grant.token : "";
  expect(await release("a", token)).toEqual({ outcome: "released" });
  expect(held).toEqual(new Set());
  expect(await release("a", token)).toEqual({ outcome: "not-owner" });
});

test("a withLock function may call a job's callback a second time only if the job failed", async () => {
  const run = async (_: string, work: () => Promise<void>) => {
    await work().catch(() => {});
    await work().catch(() => {});
  };
  const { acquire, release } = await defineLock({ using: () => ({ run, close: () => {} }) }).createLock(context);
  const releaseOf = async (error?: Error) => {
    const grant = await acquire("a", 1_000, options);
    return await release("a", "token" in grant ? grant.token : "", { error });
  };
  expect(await releaseOf()).toMatchObject({
    outcome: "unknown",
    error: { message: expect.stringMatching(/a second time/) },
  });
  expect(await releaseOf(new Error("the job failed"))).toEqual({
    outcome: "released",
    retriedAfterNs: expect.any(Number),
  });
});

test("a withLock function that returns without calling its callback counts as a refusal, and a job's error does not fail the release", async () => {
  const { held, lock } = makeLock("returns");
  const { acquire, release } = await lock;
  const grant = await acquire("a", 1_000, options);
  expect(await acquire("a", 1_000, options)).toEqual({ outcome: "refused" });
  const error = new Error("the job failed");
  expect(await release("a", "token" in grant ? grant.token : "", { error })).toEqual({ outcome: "released" });
  expect(held).toEqual(new Set());
});

test("aborting the signal that withLock passes to its callback reports the lock as lost, unless it was already released", async () => {
  const lost = new AbortController();
  const run = async (_: string, work: (signal: AbortSignal) => Promise<void>) => await work(lost.signal);
  const { acquire, release, onLost } = await defineLock({ using: () => ({ run, close: () => {} }) }).createLock(
    context,
  );
  const told: unknown[] = [];
  onLost?.((notice) => told.push(notice));
  const [first, second] = [await acquire("a", 1_000, options), await acquire("b", 1_000, options)];
  const token = "token" in first ? first.token : "";
  await release("b", "token" in second ? second.token : "");
  lost.abort(new Error("too late"));
  expect(told).toEqual([{ key: "a", token, reason: "Error: too late" }]);
});

test("an unreleased withLock callback ends before the lock is closed, so that the lock can stop its heartbeat", async () => {
  const steps: string[] = [];
  const run = (_: string, work: () => Promise<void>) => work().finally(() => steps.push("work ended"));
  const lock = await defineLock({ using: () => ({ run, close: () => void steps.push("closed") }) }).createLock(context);
  await lock.acquire("k1", 1_000, { signal: new AbortController().signal });
  await lock.close();
  expect(steps).toEqual(["work ended", "closed"]);
});
