// Runs `harness lock` on real Redis servers and worker processes, and returns its result.

import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { readStoredHistory } from "../../history/read.ts";
import type { LockRunMeta } from "../../lock/judge-run.ts";
import { prepareServerEnvironment } from "../../lock/run/run-servers.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { CommandIo } from "../io.ts";
import { HISTORY_NOT_CHECKED_MESSAGE, type Run } from "../run.ts";
import { runRoundsAndBenchmarks } from "./phases.ts";
import type { LockRequest } from "./request.ts";
import { buildLockRunMetadata, judgeHistory, makeUnfinishedLockResult } from "./result.ts";
import { startBackgroundLockSearch } from "./start-search.ts";
import { skipUnsupportedTest } from "./tests.ts";

/** @param onBegin called once Redis has been found, and the run folder exists */
export async function runLockOnRealServers(
  request: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
  onBegin?: () => void,
): Promise<LockResult> {
  const redis = await run.findRedis(request);
  const environment = await prepareServerEnvironment(request.plan, redis, {
    supervisor: await run.supervisor(),
    onProgress: (line) => io.progress.note(line),
  });
  const { folder } = run;
  let storedPlan = folder.writePlan(request.plan);
  const metaNow = (interrupted: string | undefined): LockRunMeta => ({
    ...run.envelope(),
    ...buildLockRunMetadata(request, storedPlan),
    interrupted,
  });
  run.begin((reason) => makeUnfinishedLockResult(request, metaNow(reason)), { updatesPage: Boolean(request.parts) });
  onBegin?.();

  const search = await startBackgroundLockSearch(request, run, io);
  const { error, hadServers, benchmarks, simulatedUse, repeats, crashes } = await runRoundsAndBenchmarks(request, {
    run,
    folder,
    redis,
    environment,
    io,
    search,
  });
  const { explored = [], trials = [], warnings = [], doubts = [], unsimulated } = (await search?.end()) ?? {};
  if (error instanceof HarnessError && !io.signal.aborted && !(hadServers && (await hasBegun(folder.path, error)))) {
    // Remove the run folder, because the run failed before it recorded anything.
    folder.discard();
    throw error;
  }
  if (error !== undefined) run.breakOff(error);
  const played = withTrials(request.plan, [...trials, ...repeats]);
  storedPlan = folder.writePlan(played);
  const meta = metaNow(run.interruption());
  run.save(meta.interrupted ?? HISTORY_NOT_CHECKED_MESSAGE);
  const allWarnings = [...(meta.warnings ?? []), ...warnings, ...(benchmarks?.warnings ?? [])];
  const isUnsimulated = (arm: string): boolean => unsimulated?.has(arm) === true;
  const tests = skipUnsupportedTest(request.tests, "search", isUnsimulated, "the lock could not be simulated");
  return await judgeHistory(
    played,
    folder,
    { ...meta, tests, warnings: allWarnings, unknown: doubts },
    {
      ...benchmarks,
      ...simulatedUse,
      explored,
      benchmarkCrashes: [...crashes, ...(benchmarks?.benchmarkCrashes ?? [])],
    },
  );
}

const withTrials = (plan: LockPlan, more: readonly PlannedTrial[]): LockPlan =>
  more.length === 0 ? plan : { ...plan, trials: [...(plan.trials ?? []), ...more] };

/** Whether a failed run counts as started. False only for a usage error before the first history event. */
async function hasBegun(folder: string, brokeOff: HarnessError): Promise<boolean> {
  return !(brokeOff instanceof UsageError) || (await readStoredHistory(folder)).events > 0;
}
