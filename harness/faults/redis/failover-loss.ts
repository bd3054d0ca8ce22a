// Finds out from the servers' own keys what a failover lost.
import { awaitWithTimeout } from "../../core/waiting.ts";
import { watchServer } from "../../redis/monitor.ts";
import { parseMonitorLine } from "../../redis/monitor-line.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { type Injection, nowNs } from "../fault.ts";

/** How long the fault waits for a server's answer. Another fault may have paused that server. */
const ANSWER_LIMIT_MS = 3_000;

const unlessSilent = <Value>(answer: Promise<Value>): Promise<Value | undefined> =>
  awaitWithTimeout(
    ANSWER_LIMIT_MS,
    answer.catch(() => undefined),
    () => undefined,
  );

interface ComparedKeys {
  loss: NonNullable<Injection["loss"]>;
  /** Returns when a command first named each lost key on the new primary. */
  stopWatching(): Promise<Injection["keyUses"]>;
}

/** Kills the primary, lists the keys that its successor lacks, and watches which of them are used there. */
export async function killAndCompareKeys(
  primary: RedisNodeHandle,
  successor: RedisNodeHandle,
  kill: () => Promise<void>,
): Promise<ComparedKeys> {
  // Without the pause, the primary could grant a lock between the listing and its death.
  const pause = primary.admin.call("CLIENT", "PAUSE", 10 * ANSWER_LIMIT_MS, "WRITE");
  const [, written] = (await unlessSilent(Promise.all([pause, primary.admin.keys("*")]))) ?? [];
  const atNs = nowNs();
  await kill();
  const replicated = written && (await unlessSilent(successor.admin.keys("*")));
  if (!replicated) return { loss: { atNs, keys: [], isUnknown: true }, stopWatching: async () => undefined };
  const lost = new Set(written).difference(new Set(replicated));
  return { loss: { atNs, keys: [...lost] }, stopWatching: await watchKeys(successor, lost) };
}

async function watchKeys({ direct }: RedisNodeHandle, keys: Set<string>): Promise<ComparedKeys["stopWatching"]> {
  if (keys.size === 0) return async () => [];
  const uses = new Map<string, bigint>();
  const monitor = watchServer({
    address: direct,
    onLine(line) {
      const { words = [], serverMs = 0 } = parseMonitorLine(line) ?? {};
      // A busy machine delivers the line late, so go by the server's time. `Date.now` rounds down.
      const atNs = nowNs() - BigInt(Math.round((Date.now() + 1 - serverMs) * 1e6));
      for (const word of words) if (keys.has(word)) uses.getOrInsert(word, atNs);
    },
    onGap() {},
  });
  await unlessSilent(monitor.watching);
  return async () => {
    monitor.close();
    return [...uses].map(([key, atNs]) => ({ key, atNs }));
  };
}
