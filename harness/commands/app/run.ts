import { existsSync } from "node:fs";
import { join } from "node:path";
import type { ArmRound } from "../../contracts/check.ts";
import type { PlannedFault } from "../../contracts/fault.ts";
import { HarnessError } from "../../core/errors.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { type ExperimentOptions, type ExperimentProgress, runAppExperiment } from "../../jobs/outages/experiment.ts";
import { assembleAppResult } from "../../jobs/result/assemble-result.ts";
import { faultRecordsOf } from "../../lock/result/fault-records.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { matchesKnownFinding, selectAcceptedFindings } from "../../results/known.ts";
import type { FaultRecord } from "../../results/lock-schema.ts";
import { formatProgramName, readFindingsAndCoverage } from "../../results/tested.ts";
import { CRASH_IDS, REDELIVERED_ID, roleOf } from "../../service/plan.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedCommandOptions } from "../request.ts";
import { HISTORY_NOT_CHECKED_MESSAGE, type RecordedRun, type Run, recordRun } from "../run.ts";
import type { SimulationRequest } from "../simulation/request.ts";
import { discardRunButKeepOutput } from "./output.ts";
import { type AppTestEnvironment, openAppTestEnvironment } from "./surroundings.ts";

/** The checked options of `harness app`. */
export interface AppRequest
  extends ResolvedCommandOptions,
    Pick<
      ExperimentOptions,
      "plan" | "given" | "skipped" | "only" | "bail" | "topology" | "primaryName" | "externalServer" | "listen"
    > {
  replayAll: AppResult["replayAll"];
  /** The request for the test that delivers a job twice, which runs before the other faults. */
  redelivery?: SimulationRequest | undefined;
  /** The faults that the options rule out, each with its reason. */
  leftOut: string[];
  showOutput: boolean;
  postgres?: string | undefined;
  redisBin?: string | undefined;
}

/** Runs `harness app`, and stores the result. */
export async function recordAppRun(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, externalServer, config, replay, replayAll } = request;
    const redis = externalServer === undefined ? await run.findRedis(request) : undefined;
    const { folder } = run;
    let decided: Pick<AppResult, "faultsReason" | "leftOut"> = { faultsReason: null };
    let first: Pick<AppResult, "redelivery" | "crashSteps" | "leftOut"> & { jobFailure?: string | undefined } = {};
    const resultOf = (armRounds: readonly ArmRound[], interrupted: string | undefined) =>
      assembleAppResult({
        plan,
        armRounds,
        meta: {
          ...run.envelope(),
          config,
          replay,
          replayAll,
          faults: faultRecords(armRounds, request.given?.faults ?? []),
          ...decided,
          redelivery: first.redelivery,
          crashSteps: first.crashSteps,
          leftOut: [...request.leftOut, ...(first.leftOut ?? []), ...(decided.leftOut ?? [])],
          interrupted,
          jobFailure: first.jobFailure,
        },
      });
    folder.writePlan(plan);
    run.begin((reason) => resultOf([], reason));
    const startedAtMonotonicNs = String(process.hrtime.bigint());
    const shown = showProgress(io);
    let surroundings: AppTestEnvironment | undefined;
    try {
      if (request.redelivery)
        first = await (await import("./redeliver-first.ts")).runRedeliveryTest(request.redelivery, folder, io);
      io.signal.throwIfAborted();
      const known = selectAcceptedFindings(request.accepted ?? [], "app", [
        formatProgramName(plan.command, config.role),
      ]);
      const shouldBail = () =>
        request.bail &&
        readFindingsAndCoverage(resultOf([], undefined))!.found.some((found) => !matchesKnownFinding(known, found));
      if (plan.killsAtEachStep && redis && !first.jobFailure && !shouldBail()) {
        const { testCrashAtEachJobStep } = await import("./crash-steps.ts");
        const { crashSteps, leftOut, jobFailure } = await testCrashAtEachJobStep(request, redis, run, io, (steps) => {
          first.crashSteps = { steps, isPartial: true, sampledCommands: [] };
        });
        first = { ...first, crashSteps, jobFailure, leftOut: [...(first.leftOut ?? []), ...leftOut] };
        run.save(HISTORY_NOT_CHECKED_MESSAGE);
      }
      if (first.jobFailure) return resultOf([], undefined);
      if (shouldBail()) {
        decided.leftOut = ["all trials (--bail)"];
        return resultOf([], undefined);
      }
      surroundings = await openAppTestEnvironment({ ...request, movesClock: true }, run, io);
      const { guard, stopped, requireDatabaseUse } = surroundings;
      decided = await runAppExperiment({
        ...request,
        known,
        usedIds: plan.killsAtEachStep ? Math.max(...CRASH_IDS.batch) : request.redelivery ? REDELIVERED_ID : 0,
        // The earlier kill-at-each-step test does not evaluate --check or --never, so with those options worker kills still need
        // testing.
        hasTestedKills: first.crashSteps !== undefined && plan.check === undefined && !plan.never?.length,
        redis,
        startedAtMonotonicNs,
        cwd: io.cwd,
        plan: surroundings.plan,
        environment: surroundings.environment,
        database: surroundings.database,
        gateway: surroundings.gateway,
        clock: surroundings.clock,
        openForLane: surroundings.openForLane,
        onListen: guard.allow,
        signal: AbortSignal.any([io.signal, stopped]),
        afterBaseline: requireDatabaseUse,
        runId: folder.id,
        folder: folder.path,
        temporaryFolder: await run.temporaryFolder(),
        supervisor: await run.supervisor(),
        onLine: request.showOutput
          ? (worker, line) => io.progress.note(`${roleOf(plan, worker).name ?? "worker"} ${worker} | ${line}`)
          : undefined,
        tell: (sentence) => io.progress.note(sentence),
        onProgress: shown.follow,
      });
      guard.check();
      stopped.throwIfAborted();
    } catch (thrown) {
      surroundings?.guard.check();
      const error = surroundings?.stopped.reason ?? thrown;
      if (error instanceof HarnessError && !io.signal.aborted) {
        discardRunButKeepOutput(error, folder, io.cwd);
        throw error;
      }
      run.breakOff(error);
    } finally {
      shown.end();
      await surroundings?.close();
    }
    await mergeHistory(run, startedAtMonotonicNs);
    run.save(run.interruption() ?? HISTORY_NOT_CHECKED_MESSAGE);
    const { armRounds } = await readStoredHistory(folder.path);
    return resultOf(armRounds, run.interruption());
  });
}

/**
 * Lists the run's faults for its result.
 * @param given the faults from `--faults`, which are injected in round 2, after the fault-free round
 */
const faultRecords = (armRounds: readonly ArmRound[], given: readonly PlannedFault[]): FaultRecord[] =>
  faultRecordsOf(armRounds, { rounds: [{ round: 2, faults: given }], arms: [{ name: "app", role: "lock" }] });

async function mergeHistory({ folder, startedAt }: Run<"app">, startedAtMonotonicNs: string): Promise<void> {
  if (!existsSync(join(folder.path, JOURNALS_FOLDER))) return;
  await storeHistory(folder.path, { runId: folder.id, startedAt: startedAt.toISOString(), startedAtMonotonicNs });
}

const EVERY_MS = 500;

function showProgress({ progress }: CommandIo) {
  const startedMs = performance.now();
  let readProgress: (() => ExperimentProgress) | undefined;
  const draw = () => {
    if (!readProgress) return;
    const { phases, leftMs, violations } = readProgress();
    const [oldest, ...others] = phases;
    if (!oldest) return;
    const elapsedMs = performance.now() - startedMs;
    const beside = others.length > 0 ? `${others.length} more in parallel` : undefined;
    progress.update({
      phase: `${oldest.step.name === "calm" ? "baseline" : oldest.step.name}: ${oldest.activity}`,
      done: leftMs === undefined ? formatCountWithNoun(oldest.effects(), "effect") : beside,
      elapsedMs,
      totalMs: leftMs === undefined ? undefined : elapsedMs + leftMs,
      violations,
      faults: oldest.activeFaults(),
    });
  };
  const timer = setInterval(draw, EVERY_MS);
  return {
    follow(read: () => ExperimentProgress): void {
      readProgress = read;
      draw();
    },
    end(): void {
      clearInterval(timer);
      progress.end();
    },
  };
}
