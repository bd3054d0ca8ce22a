import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { execa } from "execa";
import { makeSupervisedTempFolder } from "../core/supervisor/parent.ts";
import { findInstalledRedis, findRedis } from "../redis/find.ts";
import type { RedisInstallation } from "../redis/find-system.ts";
import type { NodeNetwork } from "../redis/node-handle.ts";
import { quoted } from "../redis/server-process.ts";
import { startTopology } from "../redis/topologies/registry.ts";
import { serversOf, type TopologyContext } from "../redis/topologies/topology.ts";
import { type Options, requiredLogin } from "./options.ts";
import type { Owner } from "./owner.ts";
import { rememberSettings } from "./server-settings.ts";
import type { Servers } from "./servers.ts";

/** Asking a binary for its version takes as long as starting it. */
const installations = new Map<string, Promise<RedisInstallation | undefined>>();

/** Undefined: this machine has no Redis, and the model will do. */
export async function startRealServers(
  options: Options,
  owner: Owner,
  network: NodeNetwork,
): Promise<Servers | undefined> {
  const supervisor = Object.assign(owner, { execa });
  const { server, topology: name, redisBin } = options;
  const find = server === "auto" && name === "single" ? findInstalledRedis : findRedis;
  const key = `${find.name} ${redisBin}`;
  const finding =
    installations.get(key) ?? find({ redisBin, optionName: "redisBin", supervisor, onProgress: console.error });
  installations.set(key, finding);
  const redis = await finding;
  if (!redis) return undefined;

  const folder = makeSupervisedTempFolder(supervisor);
  const removeFolder = async () => {
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
    supervisor.disownFolder(folder);
  };
  const context = { redis, supervisor, folder, network, ...configureLogin(options) };
  const topology = await startTopology[name](context).catch(async (error: unknown) => {
    await removeFolder();
    throw error;
  });
  const close = async () => {
    await topology.stop();
    await removeFolder();
  };
  const { nodes, sentinelGroup } = topology;
  const restorers = await Promise.all(serversOf(nodes).map(rememberSettings)).catch(async (error: unknown) => {
    await close();
    throw error;
  });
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
    async restoreSettings() {
      await Promise.all(restorers.map((restore) => restore()));
    },
    close,
  };
}

/**
 * Holdfast, replicas and sentinels log in as `default`. Beside a named user, that one gets a password that no test
 * knows.
 */
function configureLogin(options: Options): Pick<TopologyContext, "password" | "config"> {
  const login = requiredLogin(options);
  if (!login) return {};
  const { username, password } = login;
  if (username === "default") return { password };
  return { password: randomUUID(), config: { user: `${username} on ${quoted(`>${password}`)} ~* &* +@all` } };
}
