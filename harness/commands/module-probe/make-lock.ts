import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import type { Lock, LockCapabilities, LockModule } from "../../contracts/lock-adapter.ts";
import { watchOptions } from "../../core/config/unread-options.ts";
import { messageOf } from "../../core/errors.ts";
import { awaitWithIdleTimeout, TIMED_OUT } from "../../core/waiting.ts";
import { capabilitiesOfLock, SAMPLE_LOCK_NAME, validateLockInterface } from "../../lock/worker/verify-lock.ts";

/**
 * The timeout for createLock and `close`. The probe's server never replies, so waiting for Redis would hang forever.
 */
const MAKE_LIMIT_MS = 300;
/** The error code with which a lock module's createLock rejects its options. */
const BAD_OPTIONS = "BAD_OPTIONS";
const KEY_PREFIX = "holdfast-probe:";

/**
 * The outcome of a trial call of createLock. Empty if the call threw or timed out, since it may just need a running
 * Redis.
 */
export interface LockProbeResult {
  /** What is wrong with the lock, or with its options. */
  flaw?: string;
  capabilities?: LockCapabilities;
}

/**
 * Calls a module's createLock to validate the lock, using a dummy server that accepts connections but never replies.
 * @param onListening receives the dummy server's address
 */
export async function tryMakingLock(
  module: Partial<LockModule>,
  path: string,
  given: Readonly<Record<string, unknown>>,
  onListening: (address: { host: string; port: number }) => void = () => {},
): Promise<LockProbeResult> {
  if (typeof module.createLock !== "function") return {};
  const silent = createServer(() => {}).listen(0, "127.0.0.1");
  await once(silent, "listening");
  const { port } = silent.address() as AddressInfo;
  onListening({ host: "127.0.0.1", port });
  const count = Math.max(1, Number(module.capabilities?.nodes) || 1);
  try {
    const { createLock } = module;
    const { options, describeUnread } = watchOptions(given, path);
    const nodes = Array.from({ length: count }, () => ({ host: "127.0.0.1", port, db: 0 }));
    const made = await awaitWithIdleTimeout(
      MAKE_LIMIT_MS,
      (async () => ({ lock: (await createLock({ nodes, keyPrefix: KEY_PREFIX, clock: Date, options })) as unknown }))(),
    );
    if (made === TIMED_OUT) return {};
    const judged = await judge(made.lock, path);
    const unread = describeUnread();
    return unread && !judged.flaw ? { flaw: `${path} ${unread.replace(/\.$/, "")}` } : judged;
  } catch (error) {
    // Report only invalid options. Any other error may be caused by the lack of a real Redis.
    const { code } = (error ?? {}) as { code?: unknown };
    return code === BAD_OPTIONS ? { flaw: messageOf(error).replace(/\.$/, "") } : {};
  } finally {
    silent.close();
  }
}

async function judge(made: unknown, path: string): Promise<LockProbeResult> {
  let lock: Lock;
  try {
    lock = validateLockInterface(made, path);
  } catch (error) {
    return { flaw: messageOf(error) };
  }
  const outside = lock
    .redisKeys(SAMPLE_LOCK_NAME)
    .find(({ key, role = "lock" }) => role === "lock" && key.includes(SAMPLE_LOCK_NAME) && !key.includes(KEY_PREFIX));
  await awaitWithIdleTimeout(MAKE_LIMIT_MS, (async () => lock.close())()).catch(() => {});
  if (outside === undefined) return { capabilities: capabilitiesOfLock(lock) };
  return {
    flaw: `${path} locks the key ${outside.key}, which does not contain the \`keyPrefix\` passed to createLock. A run may write only keys with that prefix. Include \`keyPrefix\` in the key`,
  };
}
