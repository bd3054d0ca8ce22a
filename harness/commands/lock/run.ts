import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import type { HistoryHeader } from "../../contracts/history.ts";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { writing } from "../../core/storage-error.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import { readStoredHistory, tornWarnings } from "../../history/read.ts";
import { assembleLockResult, type LockRunMeta, type OtherPhases, resultOfRun } from "../../lock/judge-run.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { loadChecks } from "../../lock/own-checks.ts";
import { faultsText, planNotes } from "../../lock/plan/make-lock-plan.ts";
import { prepareServerEnvironment } from "../../lock/run/run-servers.ts";
import { turnsOf } from "../../lock/run/turns.ts";
import type { PlannedSweep } from "../../lock/sweep/steps.ts";
import type { PlannedParts } from "../../lock/virtual/long-run.ts";
import { applyAccepted } from "../../results/known.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { RunFolder } from "../../results/store.ts";
import { isGap } from "../../simulation/redis/gaps.ts";
import { SIMULATED } from "../../simulation/servers/server-faults.ts";
import { sum } from "../../statistics/sums.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedRequest } from "../request.ts";
import { NOT_JUDGED, type RecordedRun, type Run, recordRun } from "../run.ts";
import type { Progress } from "../terminal.ts";
import { type RealRunRequest, runPhases } from "./phases.ts";
import { nameOfTurn } from "./progress.ts";

/** The checked options of `harness lock`, and the plan. */
export interface LockRequest extends ResolvedRequest, RealRunRequest {
  /** True: servers, network and workers are simulated in virtual time. */
  virtual: boolean;
  /** True: the run is in virtual time only because no Redis was found. */
  lacksRedis?: true | undefined;
  /** Only a long run in virtual time has parts. */
  parts?: PlannedParts | undefined;
  /** These locks are also searched in virtual time. */
  searchedLocks: readonly MatrixLock[];
  /** The user's locks, if the plan only measures their cost. Each meets rivals once after the rounds, in virtual time. */
  uncontestedLocks?: readonly MatrixLock[] | undefined;
  redisBin?: string | undefined;
  runtime?: "process" | "docker";
  /** What was changed to fit the options to each other, as sentences. */
  adjustments?: readonly string[];
  /** Assumptions about the locks that may be wrong, as sentences. */
  warnings?: readonly string[];
  /** Changes the result before it is stored. */
  amend?: ((result: LockResult) => LockResult) | undefined;
}

/** Runs `harness lock` without its reports. */
export async function recordLockRun(request: LockRequest, io: CommandIo): Promise<RecordedRun<LockResult>> {
  const { virtual, sweep, uncontestedLocks = [], amend = (result) => result } = request;
  const record = virtual ? recordSimulation : recordOnServers;
  return await recordRun({ kind: "lock", request, io }, async (run) => {
    const result = sweep ? await recordInPieces(sweep, request, run, io) : amend(await record(request, run, io));
    if (result.status !== "passed" || uncontestedLocks.length === 0) return result;
    return await (await import("./search.ts")).markLocksThatDoNotExclude(result, uncontestedLocks, run, io);
  });
}

/** Gives a sweep the means to run and judge each of its plans. */
async function recordInPieces(
  sweep: PlannedSweep,
  request: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
): Promise<LockResult> {
  const { recordSweep } = await import("./sweep.ts");
  const { virtual } = request;
  const redis = virtual ? undefined : await run.findRedis(request);
  const describe = (piece: LockRequest, folder: RunFolder): LockRunMeta => ({
    ...run.envelope(),
    ...metaOf(piece, folder.writePlan(piece.plan)),
    warnings: virtual ? [SIMULATED] : [],
    simulated: virtual || undefined,
  });
  const first = describe(request, run.folder);
  let triesLocksFirst = true;

  async function recordPiece(plan: LockPlan, folder: RunFolder, pieceIo: CommandIo): Promise<LockResult> {
    const piece = { ...request, plan };
    const meta = describe(piece, folder);
    if (!redis)
      return await judge(plan, folder, { ...meta, unknown: await storeSimulatedHistory(piece, run, pieceIo, folder) });
    const environment = await prepareServerEnvironment(plan, redis, { supervisor: await run.supervisor() });
    const options = {
      run,
      folder,
      redis,
      environment,
      io: pieceIo,
      search: undefined,
      triesLocksFirst,
    };
    const { error } = await runPhases(piece, options);
    if (error !== undefined) throw error;
    triesLocksFirst = false;
    return await judge(plan, folder, meta);
  }

  return await recordSweep(sweep, {
    run,
    io,
    virtual,
    recordPiece,
    unfinished: (interrupted) => unfinished(request, { ...first, ...run.envelope(), interrupted }),
  });
}

async function recordOnServers(request: LockRequest, run: Run<"lock">, io: CommandIo): Promise<LockResult> {
  const redis = await run.findRedis(request);
  const environment = await prepareServerEnvironment(request.plan, redis, {
    supervisor: await run.supervisor(),
    onProgress: (line) => io.progress.note(line),
  });
  const { folder } = run;
  let storedPlan = folder.writePlan(request.plan);
  const metaNow = (interrupted: string | undefined): LockRunMeta => ({
    ...run.envelope(),
    ...metaOf(request, storedPlan),
    interrupted,
  });
  run.begin((reason) => unfinished(request, metaNow(reason)));

  const search = await startSearch(request, run, io);
  const { error, hadServers, benchmarks, costs, repeats } = await runPhases(request, {
    run,
    folder,
    redis,
    environment,
    io,
    search,
  });
  const { explored = [], trials = [], warnings = [], doubts = [] } = (await search?.end()) ?? {};
  if (error instanceof HarnessError && !io.signal.aborted && !(hadServers && (await hasBegun(folder.path, error)))) {
    // Nothing was recorded, and the message says why. So the folder is not needed.
    folder.discard();
    throw error;
  }
  if (error !== undefined) run.breakOff(error);
  const played = withTrials(request.plan, [...trials, ...repeats]);
  storedPlan = folder.writePlan(played);
  const meta = metaNow(run.interruption());
  run.save(meta.interrupted ?? NOT_JUDGED);
  const allWarnings = [...(meta.warnings ?? []), ...warnings, ...(benchmarks?.warnings ?? [])];
  return await judge(
    played,
    folder,
    { ...meta, warnings: allWarnings, unknown: doubts },
    { ...benchmarks, costs, explored },
  );
}

const withTrials = (plan: LockPlan, more: readonly PlannedTrial[]): LockPlan =>
  more.length === 0 ? plan : { ...plan, trials: [...(plan.trials ?? []), ...more] };

/** Runs the plan in virtual time, without servers and processes. */
async function recordSimulation(request: LockRequest, run: Run<"lock">, io: CommandIo): Promise<LockResult> {
  const { plan, parts } = request;
  const meta = metaOf(request, run.folder.writePlan(plan));
  const metaNow = (interrupted?: string): LockRunMeta => ({
    ...run.envelope(),
    ...meta,
    warnings: [SIMULATED, ...meta.warnings],
    simulated: true,
    interrupted,
  });
  let resultSoFar = (interrupted: string | undefined) => unfinished(request, metaNow(interrupted));
  run.begin((reason) => resultSoFar(reason));
  const startedMs = performance.now();
  const firstPart = (async () => {
    const gaps = await storeSimulatedHistory(request, run, io);
    const search = gaps.length > 0 ? undefined : await startSearch(request, run, io);
    await search?.trials();
    const { explored = [], warnings = [], doubts = [], unsimulated = [] } = (await search?.end()) ?? {};
    const now = metaNow(run.interruption());
    // The rounds ran in the same simulation, so their findings say nothing about such a lock.
    if (unsimulated.length > 0)
      return unfinished(request, {
        ...now,
        unknown: unsimulated.map((reason) => `${reason} Run it without --virtual.`),
      });
    const all = { ...now, warnings: [...(now.warnings ?? []), ...warnings], unknown: [...gaps, ...doubts] };
    return await judge(plan, run.folder, all, { explored });
  })();
  if (!parts) return await firstPart;

  const { addPart, runLaterParts, uniteParts } = await import("../../lock/virtual/long-run.ts");
  const results: LockResult[] = [];
  const over = new AbortController();
  const hasNewFinding = (part: LockResult) => applyAccepted(part, request.accepted ?? []).status === "failed";
  // The later parts begin at once, but count only after the first.
  const hasFailedFirst = firstPart.then((first) => {
    results.push(first);
    resultSoFar = (interrupted) => ({
      ...uniteParts(results, { plan, planned: parts.count, interrupted }),
      explored: first.explored,
      ...run.envelope(),
    });
    return hasNewFinding(first);
  });
  hasFailedFirst.catch((error: unknown) => over.abort(error));
  const owner = { supervisor: await run.supervisor(), signal: AbortSignal.any([io.signal, over.signal]) };
  await runLaterParts(parts, metaNow(), owner, async ({ result, lines }) => {
    if (await hasFailedFirst) return true;
    addPart(results, result);
    const done = results.length;
    showSimulated(io.progress, `simulating: ${done} of ${parts.count} parts`, startedMs, done / parts.count);
    if (lines !== undefined) {
      // The folder gets history and plan of the part that failed, so that `harness check` and `harness replay` show the failure.
      const failed = parts.planOf(done);
      run.folder.writeFile(HISTORY_FILE, `${JSON.stringify(simulatedHeader(run))}\n${lines}`);
      Object.assign(result.plan, metaOf({ ...request, plan: failed }, run.folder.writePlan(failed)).plan);
    }
    // Adding up the parts takes time. So the result is stored only after 2, 4, 8, ... parts.
    if (Number.isInteger(Math.log2(done))) run.save();
    return hasNewFinding(result);
  }).finally(() => hasFailedFirst);
  return resultSoFar(run.interruption());
}

/** The search of the locks in virtual time, if the run has one. */
async function startSearch({ searchedLocks, plan }: LockRequest, run: Run<"lock">, io: CommandIo) {
  if (searchedLocks.length === 0 || io.signal.aborted) return undefined;
  return (await import("./search.ts")).searchLocks(searchedLocks, plan, run, io);
}

const simulatedHeader = ({ folder, startedAt }: Run<"lock">): HistoryHeader => ({
  schema: "harness.history/1",
  runId: folder.id,
  startedAt: startedAt.toISOString(),
  startedAtMonotonicNs: "0",
});

/** A further process pays for its start with about this many jobs. */
const JOBS_A_PROCESS = 5_000;

/**
 * Runs the rounds on all cores. An interrupted round is not written, because an incomplete history would cause false findings.
 * Returns the gap of the Redis model that ended the run, if there is one.
 */
async function storeSimulatedHistory(
  { plan, parts }: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
  into = run.folder,
): Promise<string[]> {
  const { onAllCores } = await import("../../lock/virtual/process.ts");
  const turns = turnsOf(plan);
  const startedMs = performance.now();
  // The first part has the trials. So it does not tell how long the others take.
  const show = (done: number) =>
    parts
      ? showSimulated(io.progress, `simulating part 1 of ${parts.count}`, startedMs)
      : showSimulated(io.progress, `simulating ${nameOfTurn(plan, turns[done]!)}`, startedMs, done / turns.length);
  show(0);
  const [owner, folder] = [{ supervisor: await run.supervisor(), signal: io.signal }, await run.temporaryFolder()];
  const fileOf = (index: number) => join(folder, `turn-${index}.ndjson`);
  const mostProcesses = parts ? 1 : Math.floor(sum(turns, ({ round }) => round.arrivals.length) / JOBS_A_PROCESS);
  into.writeFile(HISTORY_FILE, `${JSON.stringify(simulatedHeader(run))}\n`);
  const history = join(into.path, HISTORY_FILE);
  try {
    await onAllCores(
      { count: turns.length, mostProcesses, owner },
      ({ call }, index) => call("runTurn", plan, index, fileOf(index)),
      (_, index) => {
        writing(history, () => appendFileSync(history, readFileSync(fileOf(index))));
        rmSync(fileOf(index));
        if (index + 1 < turns.length) show(index + 1);
        return false;
      },
    );
  } catch (error) {
    if (isGap(error)) return [error.message];
    if (io.signal.aborted) return [];
    into.discard();
    throw error;
  }
  return [];
}

/** @param share how much of the run is done, from 0 to 1. Without it, the whole time is not estimated */
function showSimulated(progress: Progress, phase: string, startedMs: number, share = 0): void {
  const elapsedMs = performance.now() - startedMs;
  progress.update({ phase, elapsedMs, totalMs: share > 0 ? elapsedMs / share : undefined });
}

function metaOf(
  { plan, config, replay, lacksRedis, warnings = [] }: LockRequest,
  storedPlan: { file: string; sha256: string },
) {
  return {
    config,
    replay,
    lacksRedis,
    plan: { ...storedPlan, faultsText: faultsText(plan, faultRegistry) },
    warnings: [...warnings, ...planNotes(plan)],
  };
}

const unfinished = ({ plan }: LockRequest, meta: LockRunMeta): LockResult =>
  assembleLockResult({ plan, armRounds: [] }, {}, meta);

/** Whether the run began before this error ended it. It did not if a usage error came before the first event. */
async function hasBegun(folder: string, brokeOff: HarnessError): Promise<boolean> {
  return !(brokeOff instanceof UsageError) || (await readStoredHistory(folder)).events > 0;
}

/** Checks the stored history, and makes the result. */
async function judge(
  plan: LockPlan,
  folder: RunFolder,
  meta: LockRunMeta,
  phases: OtherPhases = {},
): Promise<LockResult> {
  const history = await readStoredHistory(folder.path);
  const warnings = [...(meta.warnings ?? []), ...tornWarnings(history)];
  return resultOfRun(
    { plan, armRounds: history.armRounds },
    { ...meta, warnings },
    { ...phases, scenarios: knownScenarios, checks: await loadChecks(plan) },
  );
}
