// Runs `harness lock --sweep`, which repeats the run for each value of an option, on real servers or in virtual time.

import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { LockRunMeta } from "../../lock/judge-run.ts";
import { type RunResources, startServersAndWorkerPool } from "../../lock/run/resources.ts";
import type { ServerEnvironment } from "../../lock/run/run-servers.ts";
import { prepareServerEnvironment } from "../../lock/run/run-servers.ts";
import { findSweptBinaries, nameBinaries } from "../../lock/sweep/servers.ts";
import type { PlannedSweep, SweepStep } from "../../lock/sweep/steps.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { isSweepOfLoad } from "../../results/lock-schema.ts";
import type { RunFolder } from "../../results/store.ts";
import { SIMULATED } from "../../simulation/servers/server-faults.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { runRoundsAndBenchmarks } from "./phases.ts";
import type { LockRequest } from "./request.ts";
import { buildLockRunMetadata, judgeHistory, makeUnfinishedLockResult } from "./result.ts";
import { storeSimulatedHistory } from "./virtual-run.ts";

export async function recordSweepRun(
  sweep: PlannedSweep,
  request: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
): Promise<LockResult> {
  const { recordSweep } = await import("./sweep.ts");
  const { virtual } = request;
  const binaries = sweep.of === "redisBin" ? await findSweptBinaries(sweep.names!, await run.supervisor()) : undefined;
  const common = virtual || binaries ? undefined : await run.findRedis(request);
  const describe = (part: LockRequest, folder: RunFolder): LockRunMeta => ({
    ...run.envelope(),
    ...buildLockRunMetadata(part, folder.writePlan(part.plan)),
    warnings: virtual ? [SIMULATED] : [],
    simulated: virtual || undefined,
  });
  const first = describe(request, run.folder);
  let triesLocksFirst = true;
  let shared: RunResources | undefined;

  /** A sweep of the load keeps its workers warm. In other sweeps, each step creates its locks with other settings. */
  async function startShared(redis: RedisInstallation, environment: ServerEnvironment): Promise<RunResources> {
    const workers = sweep.of === "workers" ? Math.max(...sweep.values!) : request.plan.workers;
    return await startServersAndWorkerPool({
      ...request,
      plan: { ...request.plan, workers },
      runId: run.folder.id,
      temporaryFolder: await run.temporaryFolder(),
      supervisor: await run.supervisor(),
      signal: io.signal,
      hosts: undefined,
      isSweep: true,
      redis,
      environment,
    });
  }

  async function recordPart(
    plan: LockPlan,
    { value }: SweepStep,
    folder: RunFolder,
    partIo: CommandIo,
  ): Promise<LockResult> {
    const redis = binaries?.[value] ?? common;
    if (redis) run.noteRedis(redis);
    const part = { ...request, plan };
    const meta = describe(part, folder);
    if (!redis)
      return await judgeHistory(plan, folder, {
        ...meta,
        unknown: await storeSimulatedHistory(part, run, partIo, folder),
      });
    const environment = await prepareServerEnvironment(plan, redis, { supervisor: await run.supervisor() });
    if (isSweepOfLoad(sweep.of) && !request.remote) shared ??= await startShared(redis, environment);
    const options = {
      shared,
      run,
      folder,
      redis,
      environment,
      io: partIo,
      search: undefined,
      triesLocksFirst,
    };
    const { error, crashes, benchmarks } = await runRoundsAndBenchmarks(part, options);
    if (error !== undefined) throw error;
    triesLocksFirst = false;
    const warnings = [...(meta.warnings ?? []), ...(benchmarks?.warnings ?? [])];
    const benchmarkCrashes = [...crashes, ...(benchmarks?.benchmarkCrashes ?? [])];
    return await judgeHistory(plan, folder, { ...meta, warnings }, { ...benchmarks, benchmarkCrashes });
  }

  return await recordSweep(binaries ? { ...sweep, names: nameBinaries(binaries) } : sweep, {
    run,
    io,
    virtual,
    assertions: request.assertions ?? [],
    recordPart,
    unfinished: (interrupted) => makeUnfinishedLockResult(request, { ...first, ...run.envelope(), interrupted }),
  }).finally(() => shared?.close());
}
