// Runs the timed rows of the table of situations: trials in which a fault hits while many jobs run.
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { ArmRound } from "../../contracts/check.ts";
import type { PlannedFault } from "../../contracts/fault.ts";
import { HarnessError } from "../../core/errors.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { type ExperimentOutcome, type ExperimentProgress, runAppExperiment } from "../../jobs/outages/experiment.ts";
import type { WorkerObservations } from "../../jobs/result/worker-test.ts";
import { faultRecordsOf } from "../../lock/result/fault-records.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { FaultRecord } from "../../results/lock-schema.ts";
import {
  type AppPlan,
  CRASH_IDS,
  isReadFromData,
  listSteppedFaults,
  REDELIVERED_ID,
  roleOf,
} from "../../service/plan.ts";
import type { FindingKey } from "../../verdict/finding-key.ts";
import type { CommandIo } from "../io.ts";
import { HISTORY_NOT_CHECKED_MESSAGE, type Run } from "../run.ts";
import type { AppRequest } from "./request.ts";
import { type AppTestEnvironment, openAppTestEnvironment } from "./surroundings.ts";

/** What the timed trials have recorded. */
export interface TimedObservations extends ExperimentOutcome, Pick<AppResult, "faults"> {
  armRounds: readonly ArmRound[];
}

interface TimedRun {
  /** What the stepped rows have observed. */
  seen: WorkerObservations;
  request: AppRequest;
  redis: RedisInstallation | undefined;
  run: Run<"app">;
  io: CommandIo;
  known: readonly FindingKey[];
}

/** Whether the crash at each step has observed the user's effect, so that timed kills would add nothing. */
function coversTimedKills({ effects, check, never = [] }: AppPlan, { crashSteps, job }: WorkerObservations): boolean {
  const isObserved = effects !== undefined && !(isReadFromData(effects) && job?.calls.length);
  const isComplete = crashSteps !== undefined && !crashSteps.isPartial;
  return isObserved && isComplete && check === undefined && never.length === 0;
}

/**
 * Resolves with what was recorded, even if the run is interrupted.
 * @throws HarnessError if the program cannot be tested
 */
export async function runTimedRows({ request, run, io, seen, ...options }: TimedRun): Promise<TimedObservations> {
  const { plan } = request;
  const { folder } = run;
  const startedAtMonotonicNs = String(process.hrtime.bigint());
  const shown = showProgress(io);
  const stepped = listSteppedFaults(plan);
  let decided: ExperimentOutcome = { faultsReason: null };
  const stubError = new AbortController();
  let surroundings: AppTestEnvironment | undefined;
  try {
    surroundings = await openAppTestEnvironment({ ...request, movesClock: true }, run, io);
    const { guard, stopped, requireDatabaseUse } = surroundings;
    decided = await runAppExperiment({
      ...request,
      ...options,
      hasTestedKills: coversTimedKills(plan, seen),
      usedIds: stepped.includes("worker-kill") ? Math.max(...CRASH_IDS.batch) : request.redelivery ? REDELIVERED_ID : 0,
      startedAtMonotonicNs,
      cwd: io.cwd,
      plan: surroundings.plan,
      environment: surroundings.environment,
      database: surroundings.database,
      gateway: surroundings.gateway,
      clock: surroundings.clock,
      openForLane: surroundings.openForLane,
      signal: AbortSignal.any([io.signal, stopped, stubError.signal]),
      fail: (error) => stubError.abort(error),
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
    stubError.signal.throwIfAborted();
  } catch (thrown) {
    surroundings?.guard.check();
    const error = surroundings?.stopped.reason ?? thrown;
    if (error instanceof HarnessError && !io.signal.aborted) throw error;
    run.breakOff(error);
  } finally {
    shown.end();
    await surroundings?.close();
  }
  await mergeHistory(run, startedAtMonotonicNs);
  run.save(run.interruption() ?? HISTORY_NOT_CHECKED_MESSAGE);
  const { armRounds } = await readStoredHistory(folder.path);
  return { ...decided, armRounds, faults: faultRecords(armRounds, request.given?.faults ?? []) };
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
