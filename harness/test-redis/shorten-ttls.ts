import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { roleOf } from "../redis/admin-client.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";

/** Shortens the TTL of every key in every database. Keys whose time is up expire, with their keyspace event, and are not deleted. */
export async function shortenTtls({ nodes }: RunningTopology, ms: number): Promise<void> {
  for (const { admin, server } of nodes) {
    // Replicas follow their primaries.
    if (nodes.length > 1 && (!server?.alive || (await roleOf(admin)) !== "master")) continue;
    const client = admin.duplicate().on("error", () => {});
    try {
      for (const [, db] of (await client.info("keyspace")).matchAll(/^db(\d+):/gm)) {
        await client.select(Number(db));
        await shortenInDatabase(client, ms);
      }
    } finally {
      client.disconnect();
    }
  }
}

async function shortenInDatabase(client: Redis, ms: number): Promise<void> {
  // SCAN may give a key twice, and keys need not be text.
  const keys = new Map<string, Buffer>();
  for await (const page of client.scanBufferStream({ count: 1_000 })) {
    for (const key of page as Buffer[]) keys.set(key.toString("latin1"), key);
  }
  const expired: Buffer[] = [];
  await Promise.all(
    [...keys.values()].map(async (key) => {
      const ttlMs = await client.pttl(key);
      if (ttlMs < 0) return;
      await client.pexpire(key, Math.max(1, ttlMs - ms));
      if (ttlMs <= ms) expired.push(key);
    }),
  );
  if (expired.length === 0) return;
  await sleep(3);
  await Promise.all(expired.map((key) => client.exists(key)));
}
