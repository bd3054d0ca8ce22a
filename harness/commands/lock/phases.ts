// Runs the phases of `harness lock` on real servers: the jobs with faults, and then the benchmarks.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { UsageError } from "../../core/errors.ts";
import { keepHeapSmall } from "../../core/garbage.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import type { LockAssertion } from "../../lock/assertions/assertion.ts";
import { isOnRoundTimings } from "../../lock/assertions/assertion.ts";
import { type BenchmarkName, type BenchmarkResults, runBenchmarks } from "../../lock/benchmark/run-benchmarks.ts";
import type { RemoteHosts } from "../../lock/remote/hosts.ts";
import { generateJoinToken } from "../../lock/remote/wire.ts";
import type { MetricsServer } from "../../lock/run/prometheus.ts";
import { planInconclusiveTrialRetries } from "../../lock/run/repeat-trials.ts";
import { canRunRoundsConcurrently, type RunResources, startServersAndWorkerPool } from "../../lock/run/resources.ts";
import { runRounds } from "../../lock/run/run.ts";
import type { ServerEnvironment } from "../../lock/run/run-servers.ts";
import { WorkerModuleError } from "../../lock/run/worker-process.ts";
import type { PlannedSweep } from "../../lock/sweep/steps.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { withFullStop } from "../../results/causes.ts";
import { type BenchmarkCrash, isSweepOfServers } from "../../results/lock-schema.ts";
import type { RunFolder } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import { listModulesForRemoteHost } from "../other-machines.ts";
import type { Run } from "../run.ts";
import { holdfastBuildId } from "../version.ts";
import { showLockProgress } from "./progress.ts";
import type { BackgroundLockSearch } from "./search.ts";
import { type SimulatedLock, type SimulatedUse, simulateUse } from "./simulated-use.ts";

/** The plan of a lock run on real processes, and the servers to run it on. */
export interface RealRunRequest {
  plan: LockPlan;
  /** Set with `--sweep`. `plan` is then the plan of the sweep's first step. */
  sweep?: PlannedSweep | undefined;
  /** The latency and throughput benchmarks to run after the fault tests. */
  benchmarks?: readonly BenchmarkName[];
  /** Present with `--metrics-port`, once the run has begun. */
  metrics?: MetricsServer | undefined;
  /** The limits of `--assert`. */
  assertions?: readonly LockAssertion[];
  /** The locks whose costs, leaks or waiters are measured in virtual time. */
  simulatedLocks?: readonly SimulatedLock[];
  /**
   * True to rerun a failure scenario whose intended situation did not occur. A replay runs only the attempts in its
   * plan.
   */
  repeatsTrials?: boolean;
  /** The servers of --redis. Empty: the run starts its own. */
  externalServers: readonly RedisNodeAddress[];
  /** A Toxiproxy server, which is used instead of the built-in fault proxy. */
  toxiproxyUrl?: URL | undefined;
  /** The address at which other hosts join, and how many workers run there. */
  remote?: { workers: number; host: string; port: number; token: string | undefined; cwd: string } | undefined;
}

interface PhaseOptions {
  run: Run<"lock">;
  /** The folder to which the journals and the merged history are written. */
  folder: RunFolder;
  /** False: skip the locks' initial smoke test, because an earlier part of the sweep has passed it. */
  triesLocksFirst?: boolean;
  /** The servers and warm workers that the steps of a sweep share. The caller closes them. */
  shared?: RunResources | undefined;
  redis: RedisInstallation;
  environment: ServerEnvironment;
  io: CommandIo;
  search: BackgroundLockSearch | undefined;
}

interface PlayedPhases {
  /** The error that ended the run early. */
  error?: unknown;
  hadServers: boolean;
  repeats: PlannedTrial[];
  /** The crashes of workers in their warm-up, or between two rounds. */
  crashes: BenchmarkCrash[];
  benchmarks?: BenchmarkResults;
  simulatedUse?: SimulatedUse;
}

/**
 * Runs the rounds and trials, stores their history, and then runs the benchmarks. All servers and workers that are not
 * shared have ended when this returns.
 */
export async function runRoundsAndBenchmarks(request: RealRunRequest, options: PhaseOptions): Promise<PlayedPhases> {
  const { plan, benchmarks = [] } = request;
  const { run, folder, triesLocksFirst = true, shared, redis, environment, io, search } = options;
  const setup = {
    plan,
    runId: folder.id,
    folder: folder.path,
    temporaryFolder: await run.temporaryFolder(),
    supervisor: await run.supervisor(),
    signal: io.signal,
    hosts: await remoteHosts(request, io),
    startedAtMonotonicNs: String(process.hrtime.bigint()),
  };
  // A limit covers the calls of the rounds, which the trials and the search would delay.
  const areRoundsTimed = benchmarks.length === 0 || request.assertions?.some(isOnRoundTimings);
  const isConcurrent = !areRoundsTimed && canRunRoundsConcurrently(plan);
  const played: PlayedPhases = { hadServers: false, repeats: [], crashes: [] };
  let resources: RunResources | undefined;
  const over = new AbortController();
  const owner = { supervisor: setup.supervisor, signal: AbortSignal.any([io.signal, over.signal]) };
  // Measure the locks' use only after the search has ended. Both are simulations, and the real workers need the
  // other cores.
  const simulating = Promise.resolve(search?.ended).then(async () => {
    played.simulatedUse = await simulateUse(request, owner, io.cwd);
  });
  const shown = showLockProgress(plan, io.progress, {
    folder: folder.path,
    hasBenchmarks: benchmarks.length > 0,
    metrics: request.metrics,
    isConcurrent,
  });

  async function repeatTrials(trials: readonly PlannedTrial[]): Promise<PlannedTrial[]> {
    const planned = request.repeatsTrials
      ? await planInconclusiveTrialRetries(trials, folder.path, knownScenarios)
      : [];
    played.repeats.push(...planned);
    return planned;
  }

  async function playRounds(): Promise<void> {
    // Each step of a sweep of the servers is an ordinary run.
    const isSweep = request.sweep !== undefined && !isSweepOfServers(request.sweep.of);
    const needs = { isSweep, needsQueueServer: benchmarks.includes("throughput") };
    resources =
      shared ?? (await startServersAndWorkerPool({ ...request, ...setup, ...needs, isConcurrent, redis, environment }));
    if (request.plan.topology === "external") await run.noteExternalRedis(resources.servers.topology.nodes[0]!);
    await runRounds({
      ...setup,
      ...resources,
      isConcurrent,
      savesMemory: isConcurrent,
      triesLocksFirst,
      moreTrials: search?.trials,
      searchEnded: simulating,
      repeatTrials,
      onProgress: shown.at,
    });
  }

  async function mergeJournals(): Promise<void> {
    await setup.hosts?.close();
    played.hadServers = existsSync(join(folder.path, JOURNALS_FOLDER));
    const { runId, startedAtMonotonicNs } = setup;
    await storeHistory(folder.path, { runId, startedAt: run.startedAt.toISOString(), startedAtMonotonicNs });
  }

  function keepError(error: unknown): void {
    played.error ??=
      error instanceof WorkerModuleError
        ? new UsageError(withFullStop(error.message), { code: "WORKER_REFUSED", cause: error })
        : error;
  }

  try {
    // The run needs the most memory while rounds run concurrently.
    keepHeapSmall(isConcurrent);
    await playRounds().catch(keepError);
    keepHeapSmall(false);
    await mergeJournals().catch(keepError);
    if (!resources || played.error !== undefined || io.signal.aborted) return played;
    if (benchmarks.length > 0) await resources.closeSpares();
    await simulating;
    if (benchmarks.length === 0) return played;
    played.benchmarks = await runBenchmarks(benchmarks, {
      ...setup,
      ...resources,
      assertions: request.assertions,
      onStart: shown.atBenchmark,
    });
    return played;
  } finally {
    over.abort(new Error("the run has ended."));
    shown.end();
    played.crashes = resources?.standing?.takeCrashes() ?? [];
    if (!shared) await resources?.close().catch(keepError);
  }
}

/** Waits for the hosts of `--remote-workers` to connect, and assigns them the highest worker numbers. */
async function remoteHosts({ plan, remote }: RealRunRequest, io: CommandIo): Promise<RemoteHosts | undefined> {
  if (!remote) return undefined;
  const { awaitRemoteHosts } = await import("../../lock/remote/hosts.ts");
  const first = plan.workers - remote.workers + 1;
  return await awaitRemoteHosts({
    host: remote.host,
    port: remote.port,
    signal: io.signal,
    token: remote.token ?? generateJoinToken(),
    tellsToken: remote.token === undefined,
    build: holdfastBuildId(),
    workers: Array.from({ length: remote.workers }, (_, index) => first + index),
    modulesOf: (assignment) => listModulesForRemoteHost(assignment, remote.cwd),
    tell: (line) => io.stderr(`${line}\n`),
  });
}
