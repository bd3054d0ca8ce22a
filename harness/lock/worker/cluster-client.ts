import type { Lock } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";

/**
 * How many keys to lock when checking that a lock's client supports Redis Cluster. A single-node client reaches a third
 * of the keys, so it passes with a probability of 1 in 59,049.
 */
const KEYS_TRIED = 10;

/** @throws Error if the client of the lock does not follow the redirections of a cluster */
export async function refuseSingleNodeClient(lock: Lock, path: string, ttlMs: number): Promise<void> {
  for (let number = 1; number <= KEYS_TRIED; number++) {
    const key = `holdfast-cluster-try-${number}`;
    let error: unknown;
    try {
      const outcome = await lock.acquire(key, ttlMs, { signal: new AbortController().signal });
      if (outcome.outcome === "granted") await lock.release(key, outcome.token);
      else if ("error" in outcome) error = outcome.error;
    } catch (thrown) {
      error = thrown;
    }
    if (error === undefined || !/\bMOVED \d+/.test(messageOf(error))) continue;
    throw new Error(
      `${path} has no cluster client: its acquire got "${messageOf(error)}". If a node has \`cluster\`, connect with ` +
        "`new Cluster(node.cluster.nodes)` of ioredis, or `createCluster` of node-redis.",
    );
  }
}
