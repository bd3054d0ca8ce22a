import { existsSync } from "node:fs";
import { join } from "node:path";
import { assembleAppResult } from "../../app/assemble-result.ts";
import { runAppExperiment } from "../../app/experiment.ts";
import { troubleRound } from "../../app/judge.ts";
import type { AppPlan } from "../../app/plan.ts";
import type { RoundPhase } from "../../app/round.ts";
import type { Trouble } from "../../app/trouble.ts";
import type { ArmRound } from "../../contracts/check.ts";
import type { PlannedFault } from "../../contracts/fault.ts";
import { HarnessError } from "../../core/errors.ts";
import type { NodeAddress } from "../../core/redis-url.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { faultRecordsOf } from "../../lock/result/fault-records.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { FaultRecord } from "../../results/lock-schema.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedRequest } from "../request.ts";
import { NOT_JUDGED, type RecordedRun, type Run, recordRun } from "../run.ts";

/** The checked options of `harness app`. */
export interface AppRequest extends ResolvedRequest {
  plan: AppPlan;
  /** The faults that the user chose. Undefined: the first round decides them. */
  given: { faults: readonly PlannedFault[]; lastsMs: number } | undefined;
  expand(trouble: Trouble): Promise<readonly PlannedFault[]>;
  showOutput: boolean;
  externalServer: NodeAddress | undefined;
  listen: number | undefined;
  redisBin?: string | undefined;
}

/** Runs `harness app`, and stores the result. */
export async function recordAppRun(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, externalServer, config, replay } = request;
    const redis = externalServer === undefined ? await run.findRedis(request) : undefined;
    const { folder } = run;
    let faults: readonly PlannedFault[] = [];
    let faultsReason: string | null = null;
    const resultOf = (armRounds: readonly ArmRound[], interrupted: string | undefined) =>
      assembleAppResult({
        plan,
        armRounds,
        meta: { ...run.envelope(), config, replay, faults: faultRecords(armRounds, faults), faultsReason, interrupted },
      });
    folder.writePlan(plan);
    run.begin((reason) => resultOf([], reason));
    const startedAtMonotonicNs = String(process.hrtime.bigint());
    const shown = showProgress(io);
    try {
      const outcome = await runAppExperiment({
        plan,
        redis,
        externalServer,
        startedAtMonotonicNs,
        cwd: io.cwd,
        environment: io.environment,
        signal: io.signal,
        given: request.given,
        expand: request.expand,
        listen: request.listen,
        runId: folder.id,
        folder: folder.path,
        temporaryFolder: await run.temporaryFolder(),
        supervisor: await run.supervisor(),
        onLine: request.showOutput ? (worker, line) => io.progress.note(`worker ${worker} | ${line}`) : undefined,
        tell: (sentence) => io.progress.note(sentence),
        onPhase: shown.at,
      });
      faults = outcome.faults;
      faultsReason = outcome.reason;
    } catch (error) {
      if (error instanceof HarnessError && !io.signal.aborted) {
        // The program could not be tested. The message says why, so the folder is not needed.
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

function faultRecords(armRounds: readonly ArmRound[], faults: readonly PlannedFault[]): FaultRecord[] {
  const trouble = troubleRound(armRounds);
  if (!trouble) return [];
  const rounds = [{ round: trouble.round, faults }];
  return faultRecordsOf([trouble], { rounds, arms: [{ name: "app", role: "lock" }] });
}

async function mergeHistory({ folder, startedAt }: Run<"app">, startedAtMonotonicNs: string): Promise<void> {
  if (!existsSync(join(folder.path, JOURNALS_FOLDER))) return;
  await storeHistory(folder.path, { runId: folder.id, startedAt: startedAt.toISOString(), startedAtMonotonicNs });
}

const EVERY_MS = 500;

/** Shows the progress of a run. */
function showProgress({ progress }: CommandIo) {
  const startedMs = performance.now();
  let latest: { round: number; phase: RoundPhase } | undefined;
  const draw = () => {
    if (!latest) return;
    const { round, phase } = latest;
    progress.update({
      phase: `${round === 1 ? "calm" : "trouble"}: ${phase.phase}`,
      done: `${phase.effects()} effects`,
      elapsedMs: performance.now() - startedMs,
      violations: phase.repeated(),
      faults: phase.activeFaults(),
    });
  };
  const timer = setInterval(draw, EVERY_MS);
  return {
    at(round: number, phase: RoundPhase): void {
      latest = { round, phase };
      draw();
    },
    end(): void {
      clearInterval(timer);
      progress.end();
    },
  };
}
