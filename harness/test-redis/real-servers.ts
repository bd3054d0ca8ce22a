import { rm } from "node:fs/promises";
import { makeOwnedFolder, type Supervisor } from "../core/supervisor/parent.ts";
import { findInstalledRedis, findRedis } from "../redis/find.ts";
import type { RedisInstallation } from "../redis/find-system.ts";
import type { NodeNetwork } from "../redis/node-handle.ts";
import { startTopology } from "../redis/topologies/registry.ts";
import type { Options } from "./options.ts";
import type { Servers } from "./servers.ts";

/** Asking a binary for its version takes as long as starting it. */
const installations = new Map<string, Promise<RedisInstallation | undefined>>();

/** Undefined: this machine has no Redis, and the model will do. */
export async function startRealServers(
  { server, topology: name, redisBin }: Options,
  supervisor: Supervisor,
  network: NodeNetwork,
): Promise<Servers | undefined> {
  const find = server === "auto" && name === "single" ? findInstalledRedis : findRedis;
  const key = `${find.name} ${redisBin}`;
  const finding =
    installations.get(key) ?? find({ redisBin, optionName: "redisBin", supervisor, onProgress: console.error });
  installations.set(key, finding);
  const redis = await finding;
  if (!redis) return undefined;

  const folder = makeOwnedFolder(supervisor);
  const removeFolder = async () => {
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
    supervisor.disownFolder(folder);
  };
  const topology = await startTopology[name]({ redis, supervisor, folder, network }).catch(async (error: unknown) => {
    await removeFolder();
    throw error;
  });
  const { nodes, sentinelGroup } = topology;
  return {
    kind: "real",
    version: redis.version,
    addresses: nodes.map(({ address }) => address),
    sentinel: sentinelGroup && {
      name: sentinelGroup.primaryName,
      sentinels: sentinelGroup.sentinels.map(({ host, port }) => ({ host, port })),
    },
    topology: async () => topology,
    definitionOf: (fault) => fault,
    gaps: [],
    async close() {
      await topology.stop();
      await removeFolder();
    },
  };
}
