import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import type { Lock } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";
import { awaitWithIdleTimeout, TIMED_OUT } from "../../core/waiting.ts";
import { createLockAdapterFromCallOption, hasFixedLockKey } from "../../lock/call/call.ts";
import type { ModuleExports } from "../../lock/call/project.ts";
import { SOME_TEXT } from "../../lock/call/suggest/arguments.ts";
import type { CallAttemptResult, LockCallTester } from "../../lock/call/suggest/suggest-call.ts";
import { TTL_MS as SEARCH_TTL_MS } from "../../lock/explore/schedule.ts";

/** An unusual TTL. Finding it on a key proves that the call passes the TTL, and in the right unit. */
const TTL_MS = 47_000;
/** The TTL of the search, and the shortest TTL of the trials. A suggested call must work with both. */
const SHORT_TTLS_MS = [SEARCH_TTL_MS, 1_000];
/**
 * The allowed difference between a key's TTL and the requested one. A lock may add a margin, and a busy machine reads
 * the TTL late.
 */
const TTL_TOLERANCE_MS = 11_000;
/** The timeout for each step of trying a candidate `--call` expression: setup, acquire and release. */
const WAIT_MS = 2_000;
/** The limits on candidate `--call` expressions: how many may hang, and how many are tried in total. */
const LIMITS = { hanging: 10, calls: 400 };
/** The time for a client to connect, or for a release that the lock does not await. */
const SETTLE_MS = 15;
const DATABASES = 16;

class Hang extends Error {}

/**
 * Awaits a step with a timeout.
 * @throws Hang, so that a timed-out attempt cannot resume and delete the next attempt's keys
 */
async function inTime<Value>(step: Value | Promise<Value>): Promise<Value> {
  const value = await awaitWithIdleTimeout(WAIT_MS, Promise.resolve(step));
  if (value === TIMED_OUT) throw new Hang();
  return value;
}

async function acceptsShortTtls(lock: Lock, name: string): Promise<boolean> {
  try {
    for (const ttlMs of SHORT_TTLS_MS) {
      const grant = await inTime(lock.acquire(name + ttlMs, ttlMs, { signal: new AbortController().signal }));
      if (grant.outcome !== "granted" || "error" in (await inTime(lock.release(name + ttlMs, grant.token))))
        return false;
      await sleep(SETTLE_MS);
    }
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns a function that runs a `--call` expression against the Redis stub on `port`, and inspects the keys written.
 */
export function createLockCallTester(module: ModuleExports, path: string, port: number): LockCallTester {
  const node = { host: "127.0.0.1", port, db: 0 };
  const observer = new Redis(node);
  const counts = { hanging: 0, calls: 0 };

  async function readTtls(): Promise<Map<string, number>> {
    const ttlsMs = new Map<string, number>();
    for (let db = 0; db < DATABASES; db += 1) {
      const [, keys] = await Promise.all([observer.select(db), observer.keys("*")]);
      for (const key of keys) ttlsMs.set(key, await observer.pttl(key));
    }
    return ttlsMs;
  }

  async function storesFiller([key]: readonly string[]): Promise<boolean> {
    const filler: string = JSON.parse(SOME_TEXT);
    if (key === undefined || key.includes(filler)) return false;
    await observer.select(0);
    return (await observer.get(key).catch(() => null)) === filler;
  }

  async function cycle(call: string, trial: CallAttemptResult): Promise<string | undefined> {
    const name = `holdfast${++counts.calls}probe`;
    const $inspect = (value: unknown, work: () => unknown) => {
      trial.inspected = value;
      return work();
    };
    const adapter = createLockAdapterFromCallOption({ ...module, $inspect }, call, path);
    await observer.flushall();
    const lock = await inTime(adapter.createLock({ nodes: [node], keyPrefix: "", clock: Date, options: {} }));
    await sleep(SETTLE_MS);
    const grant = await inTime(lock.acquire(name, TTL_MS, { signal: new AbortController().signal }));
    if ("error" in grant) throw grant.error;
    if (grant.outcome !== "granted") return "it did not acquire a free key";
    // The lock's Redis key contains the lock name or a hash of it, unless the lock uses a fixed key.
    const held = [...(await readTtls())].filter(
      ([key]) => hasFixedLockKey({ call }) || key.includes(name) || /[\da-f]{8}/.test(key),
    );
    trial.storesFiller = await storesFiller(held.map(([key]) => key));
    const release = await inTime(lock.release(name, grant.token));
    if ("error" in release) throw release.error;
    if (held.length === 0) return "it wrote no key for the lock's name";
    if (lock.capabilities.keepsTtl && !held.some(([, ttlMs]) => Math.abs(ttlMs - TTL_MS) < TTL_TOLERANCE_MS))
      return "its key did not get the TTL";
    await sleep(SETTLE_MS);
    const left = await readTtls();
    trial.isReleased = held.some(([key]) => !left.has(key));
    if (trial.isReleased && lock.capabilities.keepsTtl) trial.rejectsShortTtl = !(await acceptsShortTtls(lock, name));
    return undefined;
  }

  async function tryOnce(call: string): Promise<CallAttemptResult> {
    if (counts.hanging >= LIMITS.hanging || counts.calls >= LIMITS.calls) return { problem: "it was not tried" };
    const trial: CallAttemptResult = {};
    const problem = await cycle(call, trial).catch((error: unknown) => {
      if (!(error instanceof Hang)) return `it threw "${messageOf(error)}"`;
      counts.hanging += 1;
      return "it did not return";
    });
    return { ...trial, problem };
  }

  // Retry the first few calls, because a lock that connects lazily may fail on first use.
  return async (call) => {
    const first = await tryOnce(call);
    return first.problem === undefined || counts.calls > 4 ? first : await tryOnce(call);
  };
}
