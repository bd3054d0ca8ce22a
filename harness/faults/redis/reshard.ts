import { keySlot } from "../../redis/cluster-slots.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { targetsIn } from "../fault.ts";
import { redisFault } from "./servers.ts";

const KEYS_AT_ONCE = 100;
const MIGRATE_TIMEOUT_MS = 30_000;

/**
 * Migrates hash slots by the procedure that Redis documents for CLUSTER SETSLOT. Only slots with keys move, because no
 * client would notice the others.
 */
export const redisReshard = redisFault({
  name: "redis-reshard",
  summary:
    "Slots move with their keys to another primary, as when a cluster is scaled. Clients get ASK, TRYAGAIN and MOVED",
  parameters: {
    slots: {
      type: "integer",
      summary: "Maximum number of hash slots to move from each target node",
      default: "64",
      min: 1,
    },
  },
  topologies: ["cluster"],
  lasts: false,
  needsOwnServer: "always",
  onlyByName: true,
  // Declare that this fault can lose keys. The lock checks track each key on a single server, so a migrated key looks
  // lost to them.
  effects: () => ({ takesKeys: "failover" }),
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault) {
    const roles = await Promise.all(
      system.nodes.map(async ({ server, admin }) => server?.alive && (await admin.role())[0]),
    );
    const primaries = system.nodes.filter((_, index) => roles[index] === "master");
    const sources = targetsIn(system.nodes, fault).filter((node) => primaries.includes(node));
    // Choose the slots of all source nodes before migrating any, so that no slot is migrated twice.
    const chosen = await Promise.all(sources.map((node) => findUsedSlots(node, Number(fault.parameters.slots))));
    for (const [index, from] of sources.entries()) {
      const to = primaries[(primaries.indexOf(from) + 1) % primaries.length]!;
      if (to !== from) for (const slot of chosen[index]!) await moveSlot(slot, from, to, primaries);
    }
    return {};
  },
  inVirtualTime: "not simulated",
});

async function findUsedSlots({ admin }: RedisNodeHandle, most: number): Promise<number[]> {
  const slots = new Set<number>();
  for await (const keys of admin.scanStream({ count: 1_000 })) {
    for (const key of keys as string[]) slots.add(keySlot(key));
    if (slots.size >= most) break;
  }
  return [...slots].slice(0, most);
}

async function moveSlot(
  slot: number,
  from: RedisNodeHandle,
  to: RedisNodeHandle,
  primaries: readonly RedisNodeHandle[],
): Promise<void> {
  const [fromId, toId] = await Promise.all(
    [from, to].map(async ({ admin }) => String(await admin.call("CLUSTER", "MYID"))),
  );
  await to.admin.call("CLUSTER", "SETSLOT", slot, "IMPORTING", fromId!);
  await from.admin.call("CLUSTER", "SETSLOT", slot, "MIGRATING", toId!);
  const { host, port } = to.server!;
  const { password } = to.admin.options;
  for (;;) {
    const keys = (await from.admin.callBuffer("CLUSTER", "GETKEYSINSLOT", slot, KEYS_AT_ONCE)) as Buffer[];
    if (keys.length === 0) break;
    const login = password ? ["AUTH", password] : [];
    await from.admin.call("MIGRATE", host, port, "", 0, MIGRATE_TIMEOUT_MS, ...login, "KEYS", ...keys);
  }
  // Tell the slot's new owner first, or the old and new owners would redirect clients to each other.
  for (const { admin } of new Set([to, from, ...primaries]))
    await admin.call("CLUSTER", "SETSLOT", slot, "NODE", toId!);
}
