// Runs a piece of work once, with a lock and a marker in Redis. It needs only ioredis, so it fits any queue. Copy this file.
// Work still repeats if its worker dies, or its reply is lost, before the marker is set. Only an idempotency key prevents that.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

const RELEASE = 'if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("DEL", KEYS[1]) end';

/**
 * Returns `once(name, work)`. A second delivery waits for the first, and so uses up no attempt.
 * After `timeoutMs`, the signal of `work(signal)` aborts. Work that ignores the signal gets `graceMs` more.
 */
export function createOnce(redis, { timeoutMs = 15_000, graceMs = 5_000, keepMs = 7 * 86_400_000 } = {}) {
  return async function once(name, work) {
    const [lock, marker, owner] = [`lock:${name}`, `done:${name}`, randomUUID()];
    while (!(await redis.set(lock, owner, "PX", timeoutMs + 2 * graceMs, "NX"))) await sleep(500);
    let timer;
    try {
      if (await redis.exists(marker)) return;
      // Work that finishes even after its grace period still sets the marker, so that a later retry skips it.
      const finished = (async () => {
        await work(AbortSignal.timeout(timeoutMs));
        await redis.set(marker, 1, "PX", keepMs);
      })();
      const expired = new Promise((_, reject) => {
        timer = setTimeout(reject, timeoutMs + graceMs, new Error(`${name} timed out`));
      });
      await Promise.race([finished, expired]);
    } finally {
      clearTimeout(timer);
      await redis.eval(RELEASE, 1, lock, owner);
    }
  };
}
