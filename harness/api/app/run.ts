import { existsSync, renameSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { assembleAppResult } from "../../app/assemble-result.ts";
import { type ExperimentOptions, runAppExperiment } from "../../app/experiment.ts";
import type { RoundPhase } from "../../app/round.ts";
import type { ArmRound } from "../../contracts/check.ts";
import type { PlannedFault } from "../../contracts/fault.ts";
import { HarnessError } from "../../core/errors.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { faultRecordsOf } from "../../lock/result/fault-records.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { FaultRecord } from "../../results/lock-schema.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedRequest } from "../request.ts";
import { NOT_JUDGED, type RecordedRun, type Run, recordRun } from "../run.ts";

/** The checked options of `harness app`. */
export interface AppRequest
  extends ResolvedRequest,
    Pick<ExperimentOptions, "plan" | "given" | "skipped" | "topology" | "primaryName" | "externalServer" | "listen"> {
  showOutput: boolean;
  redisBin?: string | undefined;
}

/** Runs `harness app`, and stores the result. */
export async function recordAppRun(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, externalServer, config, replay } = request;
    const redis = externalServer === undefined ? await run.findRedis(request) : undefined;
    const { folder } = run;
    let decided: Pick<AppResult, "faultsReason" | "leftOut"> = { faultsReason: null };
    const resultOf = (armRounds: readonly ArmRound[], interrupted: string | undefined) =>
      assembleAppResult({
        plan,
        armRounds,
        meta: {
          ...run.envelope(),
          config,
          replay,
          faults: faultRecords(armRounds, request.given?.faults ?? []),
          ...decided,
          interrupted,
        },
      });
    folder.writePlan(plan);
    run.begin((reason) => resultOf([], reason));
    const startedAtMonotonicNs = String(process.hrtime.bigint());
    const shown = showProgress(io, !plan.effects || plan.guarantee === "at-least-once");
    try {
      decided = await runAppExperiment({
        ...request,
        redis,
        startedAtMonotonicNs,
        cwd: io.cwd,
        environment: io.environment,
        signal: io.signal,
        runId: folder.id,
        folder: folder.path,
        temporaryFolder: await run.temporaryFolder(),
        supervisor: await run.supervisor(),
        onLine: request.showOutput ? (worker, line) => io.progress.note(`worker ${worker} | ${line}`) : undefined,
        tell: (sentence) => io.progress.note(sentence),
        onPhase: shown.at,
      });
    } catch (error) {
      if (error instanceof HarnessError && !io.signal.aborted) {
        // The program could not be tested. The message says why, and has its last lines. The whole output of a producer may say more.
        const kept = error.code === "START_FAILED" ? keepProducerOutput(folder.path) : undefined;
        if (kept) error.message += `\nIts whole output is in ${relative(io.cwd, kept)}.`;
        folder.discard();
        throw error;
      }
      run.breakOff(error);
    } finally {
      shown.end();
    }
    await mergeHistory(run, startedAtMonotonicNs);
    run.save(run.interruption() ?? NOT_JUDGED);
    const { armRounds } = await readStoredHistory(folder.path);
    return resultOf(armRounds, run.interruption());
  });
}

function keepProducerOutput(folder: string): string | undefined {
  const [from, to] = [join(folder, "output", "calm-start.log"), join(dirname(folder), "failed-start.log")];
  if (!existsSync(from)) return undefined;
  renameSync(from, to);
  return to;
}

/** @param given the user's faults, which the second round has */
const faultRecords = (armRounds: readonly ArmRound[], given: readonly PlannedFault[]): FaultRecord[] =>
  faultRecordsOf(armRounds, { rounds: [{ round: 2, faults: given }], arms: [{ name: "app", role: "lock" }] });

async function mergeHistory({ folder, startedAt }: Run<"app">, startedAtMonotonicNs: string): Promise<void> {
  if (!existsSync(join(folder.path, JOURNALS_FOLDER))) return;
  await storeHistory(folder.path, { runId: folder.id, startedAt: startedAt.toISOString(), startedAtMonotonicNs });
}

const EVERY_MS = 500;

/** Shows the progress of a run. */
function showProgress({ progress }: CommandIo, mayRepeat: boolean) {
  const startedMs = performance.now();
  let latest: { phase: RoundPhase; endsAtMs: (() => number) | undefined } | undefined;
  const draw = () => {
    if (!latest) return;
    const { phase, endsAtMs } = latest;
    const elapsedMs = performance.now() - startedMs;
    progress.update({
      phase: `${phase.step.name}: ${phase.activity}`,
      done: endsAtMs === undefined ? `${phase.effects()} effects` : undefined,
      elapsedMs,
      totalMs: endsAtMs === undefined ? undefined : endsAtMs() - startedMs,
      violations: mayRepeat ? undefined : phase.repeated(),
      faults: phase.activeFaults(),
    });
  };
  const timer = setInterval(draw, EVERY_MS);
  return {
    at(phase: RoundPhase, endsAtMs: (() => number) | undefined): void {
      latest = { phase, endsAtMs };
      draw();
    },
    end(): void {
      clearInterval(timer);
      progress.end();
    },
  };
}
