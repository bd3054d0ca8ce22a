import { performance } from "node:perf_hooks";
import type { LockCapabilities, LockModule, LostListener } from "../../harness/contracts/lock-adapter.ts";
import { capabilities, createSetNx } from "./set-nx.ts";
import { milliseconds, readOptions } from "./support.ts";

const renewing: LockCapabilities = { ...capabilities, renewal: "auto" };

/**
 * `set-nx`, renewed every `renewEveryMs` (default: a third of the TTL). The lock reports a loss when a renewal finds
 * another owner, or when the lease ends before a renewal was confirmed. The cause may be an error, a silent server, or
 * a blocked event loop.
 */
const setNxRenewing: LockModule = {
  capabilities: renewing,
  createLock(context) {
    const { renewEveryMs } = readOptions("set-nx-renewing", { renewEveryMs: milliseconds }, context.options);
    const { client, redisKey, setNx } = createSetNx(context, "set-nx-renewing");
    const nowMs = context.monotonicMs ?? (() => performance.now());
    const renewals = createRenewals({
      nowMs,
      renew: async ({ key, token, ttlMs }) => (await client.extendIfOwner(redisKey(key), token, ttlMs)) === 1,
    });
    return {
      ...setNx,
      capabilities: renewing,
      async acquire(key, ttlMs, options) {
        const askedAtMs = nowMs();
        const outcome = await setNx.acquire(key, ttlMs, options);
        if (outcome.outcome !== "granted") return outcome;
        const { token } = outcome;
        const tookMs = nowMs() - askedAtMs;
        if (tookMs >= ttlMs) {
          client.releaseIfOwner(redisKey(key), token).catch(() => {});
          const error = new Error(`the acquire took ${Math.round(tookMs)} ms, so its lease has already expired`);
          return { outcome: "indeterminate", error };
        }
        renewals.begin({ key, token, ttlMs }, { askedAtMs, everyMs: renewEveryMs ?? ttlMs / 3 });
        return outcome;
      },
      async release(key, token) {
        renewals.end(token);
        return await setNx.release(key, token);
      },
      onLost: renewals.onLost,
      async close() {
        renewals.endAll();
        await setNx.close();
      },
    };
  },
};

export default setNxRenewing;

export interface RenewedHold {
  key: string;
  token: string;
  ttlMs: number;
}

interface Renewals {
  /**
   * Starts renewing a held lock.
   * @param askedAtMs when acquire was called. The lease lasts at least one TTL from then
   */
  begin(hold: RenewedHold, options: { askedAtMs: number; everyMs: number }): void;
  /**
   * Stops renewing a lock. A renewal already sent may still reach Redis, but before any later command, such as the
   * release.
   */
  end(token: string): void;
  endAll(): void;
  onLost(listener: LostListener): void;
}

interface Renewed extends RenewedHold {
  everyMs: number;
  /** The earliest time at which the lease can expire, on this process's monotonic clock. */
  leaseEndsAtMs: number;
  timer?: NodeJS.Timeout;
  underWay: boolean;
  lastError?: unknown;
}

/**
 * Renews held locks on a timer. It reports a lock as lost if its key has another owner, or if its lease ends before a
 * renewal is confirmed. After an error, the renewal is retried until the lease ends.
 * @param renew resolves to whether the holder still owned the key, and rejects if that is unknown
 */
export function createRenewals({
  nowMs,
  renew,
}: {
  nowMs: () => number;
  renew: (hold: RenewedHold) => Promise<boolean>;
}): Renewals {
  const holds = new Map<string, Renewed>();
  let lostListener: LostListener = () => {};

  function schedule(hold: Renewed): void {
    const waitMs = Math.max(0, Math.min(hold.everyMs, hold.leaseEndsAtMs - nowMs()));
    hold.timer = setTimeout(() => tick(hold), waitMs);
  }

  function tick(hold: Renewed): void {
    if (nowMs() >= hold.leaseEndsAtMs) {
      lose(hold, `the lease ended before a renewal was confirmed${because(hold.lastError)}`);
      return;
    }
    if (!hold.underWay) void renewOnce(hold);
    schedule(hold);
  }

  async function renewOnce(hold: Renewed): Promise<void> {
    const askedAtMs = nowMs();
    hold.underWay = true;
    try {
      const ours = await renew(hold);
      if (!holds.has(hold.token)) return;
      if (!ours) lose(hold, "a renewal found that this holder no longer owns the key");
      else if (nowMs() >= hold.leaseEndsAtMs) lose(hold, "a renewal was confirmed only after the lease had ended");
      else hold.leaseEndsAtMs = askedAtMs + hold.ttlMs;
      hold.lastError = undefined;
    } catch (error) {
      hold.lastError = error;
    } finally {
      hold.underWay = false;
    }
  }

  function lose(hold: Renewed, reason: string): void {
    end(hold.token);
    lostListener({ key: hold.key, token: hold.token, reason });
  }

  function end(token: string): void {
    clearTimeout(holds.get(token)?.timer);
    holds.delete(token);
  }

  return {
    begin(hold, { askedAtMs, everyMs }) {
      const renewed: Renewed = { ...hold, everyMs, leaseEndsAtMs: askedAtMs + hold.ttlMs, underWay: false };
      holds.set(hold.token, renewed);
      schedule(renewed);
    },
    end,
    endAll() {
      for (const token of holds.keys()) end(token);
    },
    onLost(listener) {
      lostListener = listener;
    },
  };
}

const because = (error: unknown) => (error instanceof Error ? `: ${error.message}` : "");
