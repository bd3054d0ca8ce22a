import { Redis } from "ioredis";
import type { ReferenceDetail } from "../../contracts/history.ts";
import { ioredisOptions, type LockNode } from "../../contracts/lock-adapter.ts";
import type { Journal } from "../../history/journal.ts";
import { REFERENCE_WORD } from "../../redis/commands.ts";

/** Times plain round trips to the lock's server. They say how fast machine and network were when the lock was called. */
export interface ReferenceProbe {
  /** Sends a round trip and does not wait for it. Call it after the lock has answered, so that it never delays the call that it stands beside. */
  sample(beside: ReferenceDetail["beside"]): void;
  /** Times one round trip without recording it, in ns. Undefined: there was no reply. */
  ping(): Promise<number | undefined>;
  close(): void;
}

/** A worker waits this long between two round trips beside one kind of call. So their cost does not grow with the load. */
const MIN_GAP_NS = 20e6;

/**
 * The round trip is a PING on a connection of its own. It passes the proxy and the faults of the worker's network, as the lock's commands
 * do. It has no key, so it is in no trace and no count of commands. Faults that select commands leave it out.
 */
export function connectReference(
  { sentinel: _, ...node }: LockNode,
  journal: Pick<Journal, "now" | "record">,
): ReferenceProbe {
  const client = new Redis({
    ...ioredisOptions({ ...node, db: 0 }),
    // The client sends no greeting but its login, because a fault could take a greeting for a command of the lock.
    protocol: 2,
    disableClientInfo: true,
    enableReadyCheck: false,
    // A round trip that meets a broken connection is dropped, and not sent again.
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
    sample(beside) {
      if (!isWaiting && journal.now() >= dueAtNs[beside]) void record(beside);
    },
    close() {
      isClosed = true;
      client.disconnect();
    },
  };
}
