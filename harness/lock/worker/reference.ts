import { Redis } from "ioredis";
import type { ReferenceDetail } from "../../contracts/history.ts";
import { ioredisOptions, type LockNode } from "../../contracts/lock-adapter.ts";
import type { Journal } from "../../history/journal.ts";
import { REFERENCE_WORD } from "../../redis/commands.ts";

/**
 * Times plain PINGs to the lock's Redis server, so that lock latency can be compared with the speed of the machine and
 * network at that moment.
 */
export interface PingLatencyProbe {
  /**
   * Sends a PING without waiting for the reply. Call it after the lock call has returned, so that it never delays that
   * call.
   * @param nowNs a recent time, which saves a hot path from reading the clock again
   */
  sample(beside: ReferenceDetail["beside"], nowNs?: number): void;
  /** Times one round trip without recording it, in ns. Undefined: there was no reply. */
  ping(): Promise<number | undefined>;
  close(): void;
}

/**
 * The minimum time between the latency-baseline PINGs that a worker sends after acquires (or after releases), so that
 * their cost does not grow with the load.
 */
const MIN_GAP_NS = 20e6;

/**
 * Opens a separate connection for reference PINGs. They pass through the proxy and the worker's network faults, as the
 * lock's commands do. They have no key, so they appear in no trace or command count, and faults that select commands
 * skip them.
 */
export function connectPingProbe(
  { sentinel: _, ...node }: LockNode,
  journal: Pick<Journal, "now" | "record">,
): PingLatencyProbe {
  const client = new Redis({
    ...ioredisOptions({ ...node, db: 0 }),
    // Skip all handshake commands except the login, because a fault could mistake them for the lock's commands.
    protocol: 2,
    disableClientInfo: true,
    enableReadyCheck: false,
    // A PING that is hit by a broken connection is dropped, and not retried.
    enableOfflineQueue: false,
    maxRetriesPerRequest: 0,
    disconnectTimeout: 0,
  });
  client.on("error", () => {});
  const dueAtNs = { acquire: 0, release: 0 };
  let isWaiting = false;
  let isClosed = false;

  async function ping(): Promise<number | undefined> {
    const sentAtNs = journal.now();
    try {
      await client.ping(REFERENCE_WORD);
      return journal.now() - sentAtNs;
    } catch {
      return undefined;
    }
  }

  async function record(beside: ReferenceDetail["beside"]): Promise<void> {
    isWaiting = true;
    const tookNs = await ping();
    isWaiting = false;
    const atNs = journal.now();
    dueAtNs[beside] = atNs + MIN_GAP_NS;
    if (tookNs === undefined || isClosed) return;
    journal.record({ op: "reference", phase: "info", atNs, detail: { beside, tookNs } satisfies ReferenceDetail });
  }

  return {
    ping,
    sample(beside, nowNs) {
      if (!isWaiting && (nowNs ?? journal.now()) >= dueAtNs[beside]) void record(beside);
    },
    close() {
      isClosed = true;
      client.disconnect();
    },
  };
}
