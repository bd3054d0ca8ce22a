// Tracks what a lock stores, by reading the simulated Redis after each write. Unlike inferring state from the command
// trace, this also covers lists, streams and counters.
import type { HistoryEvent } from "../../contracts/history.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { CommandEvent } from "../../history/trace-events.ts";
import { encodeReply } from "../../redis/resp.ts";
import type { Value } from "../../simulation/redis/keyspace.ts";
import { SortedSet } from "../../simulation/redis/sorted-set.ts";
import { formatId } from "../../simulation/redis/stream.ts";
import { SimulatedServer } from "../../simulation/servers/servers.ts";
import type { VirtualWorld } from "../../simulation/servers/world.ts";
import { ORCHESTRATOR } from "../../simulation/time/virtual-time.ts";

/** A string, or one member of a collection, stored in the simulated Redis. */
export interface StoredRedisItem {
  kind: keyof typeof REMOVALS;
  /** The value of a string, or the name of a member. Empty for a counter. */
  member: string;
  written: CommandEvent;
  /** When the item was removed, or when its key expires. Infinity if it stays forever. */
  endNs: number;
}

/** The command that removes each kind of item. */
const REMOVALS = {
  key: (key: string) => ["DEL", key],
  "list element": (key: string, member: string) => ["LREM", key, "0", member],
  "hash field": (key: string, member: string) => ["HDEL", key, member],
  "set member": (key: string, member: string) => ["SREM", key, member],
  "sorted set member": (key: string, member: string) => ["ZREM", key, member],
  "stream entry": (key: string, member: string) => ["XDEL", key, member],
};

function listMembers(value: Value): [StoredRedisItem["kind"], string[]] {
  if (typeof value === "string") return ["key", [value]];
  if (Array.isArray(value)) return ["list element", value];
  if (value instanceof Map) return ["hash field", [...value.keys()]];
  if (value instanceof Set) return ["set member", [...value]];
  if (value instanceof SortedSet) return ["sorted set member", value.members.map(({ member }) => member)];
  return ["stream entry", value.entries.map(({ id }) => formatId(id))];
}

const findServer = ({ network }: VirtualWorld, node: number): SimulatedServer =>
  [...network.listeners.values()].find(
    (one) => one instanceof SimulatedServer && one.name === `node:${node}`,
  ) as SimulatedServer;

/** Notes everything that the servers store during one schedule. */
export class KeyspaceMonitor {
  readonly items: StoredRedisItem[] = [];
  private readonly presentByKey = new Map<string, Map<string, StoredRedisItem>>();
  /** The writes to each key since it was last read. */
  private readonly unread = new Map<string, CommandEvent[]>();
  private world!: VirtualWorld;

  watch(world: VirtualWorld): void {
    this.world = world;
  }

  readonly onEvent = (event: HistoryEvent): void => {
    if (event.op !== "trace" || event.detail?.kind !== "command") return;
    const { detail } = event as CommandEvent;
    const { kind } = keyChangeOf(detail);
    if (kind === "read" || kind === "none" || kind === "flush") return;
    // Read the key in a microtask, because a command is traced just before it runs.
    if (this.unread.size === 0) void Promise.resolve().then(this.readAll);
    this.unread
      .getOrInsertComputed(`${detail.node} ${detail.db} ${detail.physicalKey}`, () => [])
      .push(event as CommandEvent);
  };

  private readonly readAll = (): void => {
    for (const [id, writes] of this.unread)
      this.read(
        this.presentByKey.getOrInsertComputed(id, () => new Map()),
        writes,
      );
    this.unread.clear();
  };

  private read(present: Map<string, StoredRedisItem>, writes: readonly CommandEvent[]): void {
    const { nowNs } = this.world.time;
    const { node, db = 0, physicalKey, serverMs } = writes[0]!.detail;
    const stored = findServer(this.world, node).model.read(db, physicalKey);
    const [kind, values] = listMembers(stored?.value ?? []);
    // A counter is tracked as one item for as long as it is nonzero, even though its value changes.
    const isCounter =
      kind === "key" && (present.has("") || writes.some(({ detail }) => keyChangeOf(detail).kind === "count"));
    const members = isCounter ? values.filter((value) => value !== "0").map(() => "") : values;
    for (const [member, item] of present) {
      if (item.endNs > nowNs && members.includes(member)) continue;
      item.endNs = Math.min(item.endNs, nowNs);
      present.delete(member);
    }
    for (const member of members) {
      const item = present.getOrInsertComputed(member, () => {
        const written = writes.find(({ detail }) => detail.args.includes(member)) ?? writes[0]!;
        this.items.push({ kind, member, written, endNs: nowNs });
        return this.items.at(-1)!;
      });
      // Redis keeps a key through the last millisecond of its TTL.
      item.endNs = nowNs + (stored!.expiresAtMs + 1 - serverMs) * 1e6;
    }
  }
}

/**
 * Deletes a Redis item that was found in an earlier run of the same schedule. The trace attributes the command to
 * Holdfast.
 */
export function removeRedisItem(world: VirtualWorld, { kind, member, written }: StoredRedisItem): void {
  const { node, db = 0, physicalKey } = written.detail;
  const ignore = (): void => {};
  const connection = findServer(world, node).model.connect(ignore, ignore, ORCHESTRATOR, true);
  for (const words of [["SELECT", String(db)], REMOVALS[kind](physicalKey, member)])
    connection.receive(Buffer.from(encodeReply(words, 2), "latin1"));
  connection.close();
}
