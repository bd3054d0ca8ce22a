// The servers and worker processes that all phases of a lock run share.

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import { hasReplicas, withGentleReset } from "../long-run/gentle-reset.ts";
import { StandingWorkers } from "../long-run/standing-workers.ts";
import { peakPerMinute } from "../plan/stages.ts";
import type { RemoteHosts } from "../remote/hosts.ts";
import { runsAllArmsTogether } from "./planned-rounds.ts";
import { type RunServers, type RunServersOptions, startRunServers } from "./run-servers.ts";
import { canReuseWorkerProcess, createWorkerPool } from "./worker-pool.ts";
import { type StartWorkerProcess, startWorkerProcess } from "./worker-process.ts";

export interface RunResources {
  servers: RunServers;
  spareServers: readonly RunServers[];
  startProcess: StartWorkerProcess;
  /** Present if the rounds measure performance, and so keep their workers. */
  standing: StandingWorkers | undefined;
  /**
   * Closes all but one set of servers and workers, because even idle servers wake up often enough to skew a benchmark.
   */
  closeSpares(): Promise<void>;
  close(): Promise<void>;
}

export interface ServerSetOptions extends Omit<RunServersOptions, "keyPrefix"> {
  signal: AbortSignal;
}

interface ResourceOptions extends ServerSetOptions {
  hosts: RemoteHosts | undefined;
  /** True in a parameter sweep. Its rounds may overload the machine, so they do not overlap. */
  isSweep: boolean;
  /** See `canRunRoundsConcurrently`. */
  isConcurrent?: boolean;
}

/** Whether a run measures only performance at its limit: with `--rate max`, or in a sweep of the load. */
const keepsWorkers = ({ plan, hosts, isSweep }: Pick<ResourceOptions, "plan" | "hosts" | "isSweep">): boolean =>
  hosts === undefined && isPerformanceOnly(plan) && (plan.load.kind === "max" || isSweep);

export async function startServersAndWorkerPool(options: ResourceOptions): Promise<RunResources> {
  const { plan, hosts, isSweep, runId } = options;
  const sharesResources = plan.load.kind === "open" && hosts === undefined && !isSweep;
  const count = sharesResources ? countServerSets(options) : 1;
  const opened = await startServerSets(options, Array(count).fill(runId));
  const [servers, ...spareServers] = opened;
  assert(servers, "a run has at least one set of servers");
  const pool = createWorkerPool(undefined, canReuseWorkerProcess);
  const standing = keepsWorkers(options) ? new StandingWorkers(!hasReplicas(plan)) : undefined;
  return {
    servers: standing ? withGentleReset(servers, plan, true) : servers,
    spareServers,
    standing,
    startProcess: standing?.start ?? (sharesResources ? pool.start : startWorkerProcess),
    async closeSpares() {
      // Keep one extra process to send the latency benchmark's reference PINGs.
      pool.shrinkTo(plan.workers + 1);
      await Promise.all(opened.splice(1).map((one) => one.close()));
    },
    async close() {
      pool.close();
      standing?.close();
      await Promise.all(opened.splice(0).map((one) => one.close()));
    },
  };
}

/** Starts one set of servers for each id, which prefixes the keys on that set. */
export async function startServerSets(options: ServerSetOptions, runIds: readonly string[]): Promise<RunServers[]> {
  const opening = runIds.map((runId, index) => {
    const temporaryFolder = join(options.temporaryFolder, index === 0 ? "servers" : `servers-${index + 1}`);
    mkdirSync(temporaryFolder);
    const needsQueueServer = index === 0 && options.needsQueueServer === true;
    return startRunServers({ ...options, temporaryFolder, needsQueueServer, keyPrefix: keyPrefixOf(runId) });
  });
  return await unlessAborted(options.signal, Promise.all(opening)).catch((error: unknown) => {
    // Closes all servers, including those that are still starting.
    for (const one of opening) void one.then((late) => late.close()).catch(() => {});
    throw error;
  });
}

/**
 * Chooses how many independent sets of Redis servers to start, each of which runs one round at a time. The workers of
 * those rounds take most of a run's memory, so the fewer rounds a plan has, the fewer sets it gets. A lock in another
 * language has many extra failure tests, which mostly wait.
 */
function countServerSets({ plan, externalServers, toxiproxyUrl, isConcurrent }: ResourceOptions): number {
  if (externalServers.length > 0 || toxiproxyUrl !== undefined) return 1;
  if (isConcurrent && runsAllArmsTogether(plan)) return plan.workers <= LIGHT_LOAD.workers ? 2 : 1;
  if (plan.topology !== "single") return 2;
  if (!plan.trials) return 3;
  const locks = plan.arms.flatMap(({ role, lock }) => (role === "lock" ? lock : []));
  if (locks.some(isBridged)) return 8;
  return locks.length === 1 && locks.every(isBuiltInWorkload) ? 3 : 4;
}

/**
 * The highest load at which rounds run concurrently. More could overload two cores, and the lock would seem to fall
 * behind.
 */
const LIGHT_LOAD = { workers: 8, perMinute: 3_000 };

/**
 * True if a plan's rounds may run concurrently. That requires a light load and some faults, because fault-free rounds
 * measure performance.
 */
export function canRunRoundsConcurrently(plan: LockPlan): boolean {
  const { load, workers, rounds } = plan;
  // Any number of workers is light if all arms share them, because only one set of workers then runs.
  const hasFewWorkers = workers <= LIGHT_LOAD.workers || runsAllArmsTogether(plan);
  const isLight =
    load.kind === "open" &&
    load.arrivals !== "recorded" &&
    (load.stages ? peakPerMinute(load.stages) : load.perMinute) <= LIGHT_LOAD.perMinute &&
    hasFewWorkers;
  return isLight && rounds.some(({ faults }) => faults.length > 0);
}
