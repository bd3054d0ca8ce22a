// Runs `harness lock --virtual`, which simulates servers and workers in virtual time.
import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { HistoryHeader } from "../../contracts/history.ts";
import { withStorageErrors } from "../../core/storage-error.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import type { LockRunMeta } from "../../lock/judge-run.ts";
import type { LongRunPlan } from "../../lock/long-run/split.ts";
import { LongRunTotals } from "../../lock/long-run/totals.ts";
import { listArmRounds } from "../../lock/run/planned-rounds.ts";
import { applyAcceptedFindings } from "../../results/known.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { isNotSimulatedError } from "../../simulation/redis/gaps.ts";
import { SIMULATED } from "../../simulation/servers/server-faults.ts";
import { sum } from "../../statistics/sums.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import type { ProgressDisplay } from "../terminal.ts";
import { nameOfRound } from "./progress.ts";
import type { LockRequest } from "./request.ts";
import { buildLockRunMetadata, judgeHistory, makeUnfinishedLockResult } from "./result.ts";
import { simulateUse } from "./simulated-use.ts";
import { startBackgroundLockSearch } from "./start-search.ts";

/** Runs the plan in virtual time, without servers and processes. */
export async function runLockInVirtualTime(request: LockRequest, run: Run<"lock">, io: CommandIo): Promise<LockResult> {
  const { plan, parts } = request;
  const meta = buildLockRunMetadata(request, run.folder.writePlan(plan));
  const metaNow = (interrupted?: string): LockRunMeta => ({
    ...run.envelope(),
    ...meta,
    warnings: [SIMULATED, ...meta.warnings],
    simulated: true,
    interrupted,
  });
  const simulation: Simulation = { request, run, io, metaNow };
  if (parts) return await recordLongSimulation(parts, simulation);
  run.begin((reason) => makeUnfinishedLockResult(request, metaNow(reason)));
  return await simulateAndSearch(simulation);
}

interface Simulation {
  request: LockRequest;
  run: Run<"lock">;
  io: CommandIo;
  metaNow(interrupted?: string): LockRunMeta;
}

async function simulateAndSearch({ request, run, io, metaNow }: Simulation): Promise<LockResult> {
  const gaps = await storeSimulatedHistory(request, run, io);
  const search = gaps.length > 0 ? undefined : await startBackgroundLockSearch(request, run, io);
  await search?.trials();
  const { explored = [], warnings = [], doubts = [], unsimulated } = (await search?.end()) ?? {};
  const now = metaNow(run.interruption());
  // If the search could not simulate a lock, the simulated rounds' findings about that lock are unreliable too.
  if (unsimulated?.size)
    return makeUnfinishedLockResult(request, {
      ...now,
      unknown: [...unsimulated].map(([lock, reason]) => `${lock}: ${reason} Run it without --virtual.`),
    });
  const all = { ...now, warnings: [...(now.warnings ?? []), ...warnings], unknown: [...gaps, ...doubts] };
  const use = await simulateUse(request, { supervisor: await run.supervisor(), signal: io.signal }, io.cwd);
  return await judgeHistory(
    request.plan,
    run.folder,
    { ...all, interrupted: run.interruption() },
    { explored, ...use },
  );
}

/**
 * Runs a long simulation as a series of shorter runs, called parts. The first part is an ordinary run; the others use
 * all cores, and stop at the first new finding.
 */
async function recordLongSimulation(parts: LongRunPlan, simulation: Simulation): Promise<LockResult> {
  const { request, run, io, metaNow } = simulation;
  const { plan } = request;
  run.begin((reason) => makeUnfinishedLockResult(request, metaNow(reason)));
  const startedMs = performance.now();
  const { simulateRestOfLongRun } = await import("../../lock/virtual/long-run.ts");
  const totals = new LongRunTotals(plan, parts.count);
  const resultSoFar = (interrupted: string | undefined) => ({ ...totals.result(interrupted), ...run.envelope() });
  const over = new AbortController();
  const hasNewFinding = (part: LockResult) => applyAcceptedFindings(part, request.accepted ?? []).status === "failed";
  // A long simulation's later parts run concurrently with the first, but their results are merged only after the first
  // has finished.
  const hasFailedFirst = simulateAndSearch(simulation).then((first) => {
    totals.add(first, { isShown: true });
    run.continueWith(resultSoFar);
    return hasNewFinding(first);
  });
  hasFailedFirst.catch((error: unknown) => over.abort(error));
  const owner = { supervisor: await run.supervisor(), signal: AbortSignal.any([io.signal, over.signal]) };
  await simulateRestOfLongRun(parts, metaNow(), owner, async ({ result, lines }) => {
    if (await hasFailedFirst) return true;
    totals.add(result, { isShown: lines !== undefined });
    const { done } = totals;
    showSimulated(io.progress, `simulating: ${done} of ${parts.count} parts`, startedMs, done / parts.count);
    if (lines !== undefined) {
      // Store the history and plan of the simulation part that failed, so that `harness check` and `harness replay`
      // show the failure.
      const failed = parts.planOf(done);
      run.folder.writeFile(HISTORY_FILE, `${JSON.stringify(simulatedHeader(run))}\n${lines}`);
      Object.assign(result.plan, buildLockRunMetadata({ ...request, plan: failed }, run.folder.writePlan(failed)).plan);
    }
    // A part takes little more time than a save, so save only after 2, 4, 8, ... parts.
    if (Number.isInteger(Math.log2(done))) run.save();
    return hasNewFinding(result);
  }).finally(() => hasFailedFirst);
  return resultSoFar(run.interruption());
}

const simulatedHeader = ({ folder, startedAt }: Run<"lock">): HistoryHeader => ({
  schema: "harness.history/1",
  runId: folder.id,
  startedAt: startedAt.toISOString(),
  startedAtMonotonicNs: "0",
});

/** The number of simulated jobs that justifies the startup cost of another process. */
const JOBS_A_PROCESS = 5_000;

/**
 * Simulates the rounds on all cores. An interrupted round is not written, because an incomplete history would cause
 * false findings. Returns the error message if a feature that the Redis model lacks ended the run.
 */
export async function storeSimulatedHistory(
  { plan, parts }: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
  into = run.folder,
): Promise<string[]> {
  const { runTasksOnAllCores } = await import("../../lock/virtual/process.ts");
  const plannedRounds = listArmRounds(plan);
  const startedMs = performance.now();
  // Show no time estimate during a long simulation's first part, which includes extra failure scenarios and so takes
  // longer than the others.
  const show = (done: number) =>
    parts
      ? showSimulated(io.progress, `simulating part 1 of ${parts.count}`, startedMs)
      : showSimulated(
          io.progress,
          `simulating ${nameOfRound(plan, plannedRounds[done]!)}`,
          startedMs,
          done / plannedRounds.length,
        );
  show(0);
  const [owner, folder] = [{ supervisor: await run.supervisor(), signal: io.signal }, await run.temporaryFolder()];
  const fileOf = (index: number) => join(folder, `round-${index}.ndjson`);
  const mostProcesses = parts
    ? 1
    : Math.floor(sum(plannedRounds, ({ round }) => round.arrivals.length) / JOBS_A_PROCESS);
  into.writeFile(HISTORY_FILE, `${JSON.stringify(simulatedHeader(run))}\n`);
  const history = join(into.path, HISTORY_FILE);
  try {
    await runTasksOnAllCores(
      { count: plannedRounds.length, mostProcesses, owner },
      ({ call }, index) => call("recordRound", plan, index, fileOf(index)),
      (_, index) => {
        withStorageErrors(history, () => appendFileSync(history, readFileSync(fileOf(index))));
        rmSync(fileOf(index));
        if (index + 1 < plannedRounds.length) show(index + 1);
        return false;
      },
    );
  } catch (error) {
    if (isNotSimulatedError(error)) return [error.message];
    if (io.signal.aborted) return [];
    into.discard();
    throw error;
  }
  return [];
}

/**
 * Updates a simulation's progress line.
 * @param share the completed fraction, from 0 to 1. If omitted, no total time is estimated
 */
function showSimulated(progress: ProgressDisplay, phase: string, startedMs: number, share = 0): void {
  const elapsedMs = performance.now() - startedMs;
  progress.update({ phase, elapsedMs, totalMs: share > 0 ? elapsedMs / share : undefined });
}
