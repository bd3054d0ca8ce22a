// Replays a stored failure. The file holds no expected results, so they are recomputed by running the current code
// sequentially.

import { loadSqlParser } from "../../postgres/parser.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { DEFAULT_RUN_SETTINGS } from "../../service/scenario/testbed.ts";
import { parseTrial } from "../../service/scenario/trial.ts";
import { Coverage } from "./coverage.ts";
import { findTestedProperty, findViolation } from "./finding.ts";
import { type JudgedRun, judgeRun, mayStillRecover, recheckAfterRecovery, runAndCheckSchedule } from "./judge-run.ts";
import {
  BaselineFailedError,
  FlakyRunError,
  NoResponseError,
  Profiler,
  profileIdleService,
  RestoreFailedError,
} from "./profiler.ts";
import { collectWarnings } from "./remarks.ts";
import type { Run, ScenarioRunner } from "./runner.ts";

export interface ReplayResult {
  run: Run;
  /** Checks another run of the same test case, such as one on real processes, against the same expected results. */
  judgeOther(observed: ScheduleRunResult): Promise<ScheduleRunResult>;
}

export async function replayScenario(runner: ScenarioRunner, stored: FaultSchedule): Promise<ReplayResult> {
  await loadSqlParser();
  const { outlines } = runner.subject;
  const trial = parseTrial(stored.trial, outlines);
  const schedule = { trial, faults: stored.faults };
  const unjudged = (run: Run): ReplayResult => ({ run, judgeOther: async (observed) => observed });
  let profiler: Profiler | undefined;
  try {
    const outline = outlines.find(({ name }) => name === trial.scenario)!;
    const own = new Profiler(runner, outline, await profileIdleService(runner, trial.scenario));
    profiler = own;
    for (const action of new Set(trial.actions)) await own.profileAction(action);
    let judged = await runAndCheckSchedule(own, schedule, { isForReport: true });
    if (runner.warm && mayStillRecover(own, judged) && judged.ruling && findViolation(own, judged))
      judged = await recheckAfterRecovery(own, judged);
    return {
      run: attachVerdict(own, judged),
      judgeOther: async (observed) => attachVerdict(own, await judgeRun(own, schedule, { ...observed, stored } as Run)),
    };
  } catch (error) {
    if (error instanceof BaselineFailedError) return unjudged(await error.show());
    if (error instanceof RestoreFailedError)
      return unjudged({
        ...(await runner.play(schedule, DEFAULT_RUN_SETTINGS, { isForReport: true })),
        gap: error.message,
      });
    if (!(error instanceof FlakyRunError || error instanceof NoResponseError)) throw error;
    const gap = error instanceof FlakyRunError ? `On the same data, a sequential run ${error.message}.` : error.message;
    return unjudged({ ...(await profiler!.play(schedule, {}, { isForReport: true })), gap });
  }
}

function attachVerdict(profiler: Profiler, judged: JudgedRun): Run {
  const { run, schedule, ruling } = judged;
  const violation = findViolation(profiler, judged);
  // Verify that the requests still do something. A service that now rejects all of them would behave the same
  // concurrently and sequentially, and pass.
  const coverage = new Coverage();
  coverage.checkProfiles(profiler);
  const property = findTestedProperty(schedule.trial);
  const tried = Number(coverage.noteRun({ ...schedule, profiler, phase: "itself" }, run));
  return {
    ...run,
    violation,
    gap: run.gap ?? (violation ? undefined : coverage.findReason(profiler)),
    remarks: collectWarnings(profiler, judged),
    ...(ruling && {
      checked: [...run.checked, property],
      support: { ...run.support, [property]: { claim: "scenario: replay", evidence: { trials: tried } } },
    }),
  };
}
