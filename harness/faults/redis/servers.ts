import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import type { PlannedFault, TopologyName } from "../../contracts/fault.ts";
import { isVersionAtLeast } from "../../redis/find-system.ts";
import type { RedisServer } from "../../redis/server.ts";
import { readInfoField } from "../../redis/server-info.ts";
import { type ProcessFaultDefinition, type SystemUnderTest, targetsIn } from "../fault.ts";

/**
 * The topologies for faults that cannot run on Redis Cluster, because they write keys in arbitrary slots or change a
 * node's role.
 */
export const WITHOUT_CLUSTER: readonly TopologyName[] = ["single", "replicated", "sentinel", "redlock", "external"];

/**
 * A harmless command that tests whether a server allows CONFIG. Faults that call `changeConfig` use it as their
 * `needsCommand`.
 */
export const CONFIG = ["CONFIG", "GET", "maxmemory"] as const;

/** A server fault must say whether it can be simulated, because the default would be wrong for most. */
type ServerFaultEntry = Omit<ProcessFaultDefinition, "group" | "targets" | "parameters"> &
  Partial<Pick<ProcessFaultDefinition, "parameters">> &
  Required<Pick<ProcessFaultDefinition, "inVirtualTime">>;

/** Defines a Redis server fault, filling in the defaults that all such faults share. */
export function redisFault(definition: ServerFaultEntry): ProcessFaultDefinition {
  return { group: "redis", targets: ["node"], parameters: {}, ...definition };
}

/** Returns Holdfast's admin connections to the servers that a fault targets. */
export function adminsOf({ nodes }: SystemUnderTest, fault: PlannedFault): Redis[] {
  return targetsIn(nodes, fault).map(({ admin }) => admin);
}

/**
 * Returns a fault's target servers, for faults that need access to a server's process or files.
 * @throws Error if a target is not a server that this run started
 */
export function ownServers({ nodes }: SystemUnderTest, fault: PlannedFault): RedisServer[] {
  return targetsIn(nodes, fault).map(({ name, server }) => {
    if (!server) throw new Error(`${name} is an external server: ${fault.name} would affect its other clients`);
    return server;
  });
}

/**
 * Changes configuration directives of running servers.
 * @returns a function that restores the old values
 */
export async function changeConfig(
  admins: readonly Redis[],
  directives: Readonly<Record<string, string>>,
): Promise<() => Promise<void>> {
  const restores = await Promise.all(
    admins.map(async (admin) => {
      const before: [string, string][] = [];
      for (const [name, value] of Object.entries(directives)) {
        before.push([name, await readDirective(admin, name)]);
        await admin.config("SET", name, value);
      }
      return async () => {
        for (const [name, value] of before.reverse()) await admin.config("SET", name, value);
      };
    }),
  );
  return async () => {
    await Promise.all(restores.map((restore) => restore()));
  };
}

export async function readDirective(admin: Redis, name: string): Promise<string> {
  const reply: unknown = await admin.config("GET", name);
  // RESP3 answers with a map, RESP2 with a flat list.
  const value = Array.isArray(reply) ? reply[1] : (reply as Record<string, unknown> | null)?.[name];
  if (typeof value !== "string")
    throw new Error(`this Redis server is too old: it does not support the setting ${name}`);
  return value;
}

/** Runs `work` with `replica-read-only` turned off if the server is a replica, so that `work` can write to it. */
export async function whileWritable<Value>(admin: Redis, work: () => Promise<Value>): Promise<Value> {
  const [role] = await admin.role();
  const restore = role === "slave" ? await changeConfig([admin], { "replica-read-only": "no" }) : undefined;
  try {
    return await work();
  } finally {
    await restore?.();
  }
}

const PERSISTENCE_LIMIT_MS = 20_000;

/** Turns the append-only file on. Resolves when all keys of the server are in it. */
export async function startPersistence({ name, admin }: RedisServer): Promise<void> {
  await admin.config("SET", "appendonly", "yes");
  const deadline = performance.now() + PERSISTENCE_LIMIT_MS;
  for (;;) {
    const info = await admin.info("persistence");
    const isRewriting = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"].some(
      (flag) => readInfoField(info, flag) === "1",
    );
    if (readInfoField(info, "aof_enabled") === "1" && !isRewriting) return;
    if (performance.now() > deadline) {
      throw new Error(`${name} did not write its keys to disk within ${PERSISTENCE_LIMIT_MS} ms`);
    }
    await sleep(10);
  }
}

/** Turns the append-only file off, which is the default for the Redis servers that Holdfast starts. */
export async function stopPersistence({ admin }: RedisServer): Promise<void> {
  await admin.config("SET", "appendonly", "no");
  await admin.config("REWRITE");
}

/** Starts a killed server with the keys in its append-only file. */
export async function restartFromDisk(server: RedisServer): Promise<void> {
  await server.restart({ config: { appendonly: "yes" } });
  await stopPersistence(server);
}

/**
 * Returns the directive that keeps replicas running during a disk error. By default, a Redis 7.0 replica exits if it
 * cannot write a replicated command to disk.
 */
export function replicasIgnoreDiskErrors(servers: readonly RedisServer[]): Record<string, string> {
  const isKnown = servers.every(({ version }) => isVersionAtLeast(version, "7.0.0"));
  return isKnown ? { "replica-ignore-disk-write-errors": "yes" } : {};
}
