import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { MIN_PROXY_CLIENTS, needsProxyPortPerWorker } from "../run/run-network.ts";
import {
  prepareServerEnvironment,
  type RunServers,
  type ServerEnvironment,
  startRunServers,
} from "../run/run-servers.ts";

export interface ServerPoolOptions {
  redis: RedisInstallation;
  supervisor: Supervisor;
  /** The caller removes this folder. */
  temporaryFolder: string;
}

/**
 * A pool of Redis servers and fault proxies, which take longer to start than most lock-scenario tests take to run.
 * Servers that a test may have left in a bad state are closed instead of reused.
 */
export interface ServerPool {
  take(plan: LockPlan): Promise<RunServers>;
  give(servers: RunServers, state: "sound" | "doubtful"): Promise<void>;
  close(): Promise<void>;
}

export function createServerPool(
  { redis, supervisor, temporaryFolder }: ServerPoolOptions,
  open: typeof startRunServers = startRunServers,
): ServerPool {
  const idle = new Map<string, RunServers[]>();
  const kinds = new Map<RunServers, string>();
  const broken = new Set<RunServers>();
  let count = 0;

  async function discard(servers: RunServers): Promise<void> {
    kinds.delete(servers);
    await servers.close();
  }

  return {
    async take(plan) {
      const environment = await prepareServerEnvironment(plan, redis, { supervisor, onProgress: () => {} });
      const kind = kindOf(plan, environment);
      const sound = idle.get(kind)?.pop();
      if (sound && !broken.has(sound)) return sound;
      if (sound) await discard(sound);
      count += 1;
      const folder = join(temporaryFolder, `servers-${count}`);
      mkdirSync(folder);
      const servers = await open({
        plan,
        redis,
        environment,
        supervisor,
        temporaryFolder: folder,
        runId: `servers-${count}`,
        keyPrefix: "",
        externalServers: [],
      });
      servers.broken.catch(() => broken.add(servers));
      kinds.set(servers, kind);
      return servers;
    },
    async give(servers, state) {
      const kind = kinds.get(servers);
      if (kind === undefined) return;
      if (state === "doubtful" || broken.has(servers)) return await discard(servers);
      idle.getOrInsertComputed(kind, () => []).push(servers);
    },
    async close() {
      await Promise.all([...kinds.keys()].map(discard));
    },
  };
}

/** The pool key for a test's server setup. Tests with the same key can reuse each other's Redis servers. */
function kindOf(plan: LockPlan, environment: ServerEnvironment): string {
  const { topology, queueOn, workers } = plan;
  return JSON.stringify([
    topology,
    queueOn,
    Math.max(workers, MIN_PROXY_CLIENTS),
    needsProxyPortPerWorker(plan),
    environment,
  ]);
}
