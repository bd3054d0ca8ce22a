// The test of jobs on real processes. It runs the planned rows of the table of situations, and stores one result for all of them.

import { HarnessError } from "../../core/errors.ts";
import { assembleAppResult } from "../../jobs/result/assemble-result.ts";
import { addSteppedRows, type WorkerObservations } from "../../jobs/result/worker-test.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { matchesKnownFinding, selectAcceptedFindings } from "../../results/known.ts";
import { formatProgramName, readFindingsAndCoverage } from "../../results/tested.ts";
import { type AppPlan, isReadFromData, listSteppedFaults } from "../../service/plan.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { describeUncomparedFiles, discardRunButKeepOutput } from "./output.ts";
import type { AppRequest } from "./request.ts";
import { runTimedRows, type TimedObservations } from "./timed.ts";

const CONTINUES_AFTER_FAILURE =
  "The test has failed, and continues with the other faults. Ctrl-C reports the defects so far, and --bail stops at the first.";

/**
 * Whether the timed trials must come first. Stepping runs one job dozens of times, which `--check` could take for duplicates, and it uses
 * up a producer that adds its jobs only once.
 */
const needsUntouchedProgram = ({ check, work, effects }: AppPlan): boolean =>
  check !== undefined || (work.from === "command" && !effects);

/** Whether the crash at each step has observed the user's effect, so that timed kills would add nothing. */
function coversTimedKills({ effects, check, never = [] }: AppPlan, { crashSteps, job }: WorkerObservations): boolean {
  const isObserved = effects !== undefined && !(isReadFromData(effects) && job?.calls.length);
  return (
    isObserved &&
    crashSteps?.isPartial !== true &&
    crashSteps !== undefined &&
    check === undefined &&
    never.length === 0
  );
}

/** Runs `harness app`, and stores the result. */
export async function recordAppRun(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, externalServer, config, replay, replayAll } = request;
    const redis = externalServer === undefined ? await run.findRedis(request) : undefined;
    const seen: WorkerObservations = { deliveries: {}, outcomes: {}, checkFailures: [], leftOut: [] };
    let timed: TimedObservations = { armRounds: [], faults: [], faultsReason: null };
    const hasSteppedRows = listSteppedFaults(plan).length > 0 || request.redelivery !== undefined;
    function resultOf(interrupted?: string): AppResult {
      const { armRounds, leftOut = [], learned, sources, ...ofTrials } = timed;
      const meta = { ...run.envelope(), ...ofTrials, config, replay, replayAll, interrupted };
      const result = assembleAppResult({
        plan: { ...plan, ...learned },
        armRounds,
        sources,
        meta: { ...meta, leftOut: [...request.leftOut, ...leftOut, ...describeUncomparedFiles(plan, io.cwd)] },
      });
      return hasSteppedRows ? addSteppedRows(result, plan, seen) : result;
    }
    const known = selectAcceptedFindings(request.accepted ?? [], "app", [formatProgramName(plan.command, config.role)]);
    const listNewFindings = () =>
      readFindingsAndCoverage(resultOf())!.found.filter((found) => !matchesKnownFinding(known, found));

    const announced = new Set<string>();
    function announce(text: string): void {
      if (!announced.has(text)) io.progress.announce(text);
      announced.add(text);
    }
    function saveProgress(): void {
      if (listNewFindings().length > 0)
        for (const { message, story } of resultOf().findings) if (story) announce(`Found: ${message}`);
      run.save("the run ended before it had tested every fault");
    }
    function continues(): boolean {
      if (io.signal.aborted || run.interruption() || seen.hasFailedAlone) return false;
      if (listNewFindings().length === 0) return true;
      if (!request.bail) announce(CONTINUES_AFTER_FAILURE);
      return !request.bail;
    }

    async function testStepped(): Promise<void> {
      if (!hasSteppedRows || !continues()) return;
      const { runSteppedRows } = await import("./stepped.ts");
      await runSteppedRows({ request, redis: redis!, run, io, seen, saveProgress, continues });
    }
    async function testTimed(): Promise<void> {
      if (plan.workerFaults) return;
      if (continues())
        timed = await runTimedRows({ request, redis, run, io, known, hasTestedKills: coversTimedKills(plan, seen) });
      else if (request.bail) timed.leftOut = ["all trials (--bail)"];
      // `harness check` reads the history by the stored plan.
      run.folder.writePlan({ ...plan, ...timed.learned });
    }

    run.folder.writePlan(plan);
    run.begin(resultOf);
    try {
      for (const test of needsUntouchedProgram(plan) ? [testTimed, testStepped] : [testStepped, testTimed])
        await test();
    } catch (error) {
      if (error instanceof HarnessError && !io.signal.aborted) {
        discardRunButKeepOutput(error, run.folder, io.cwd);
        throw error;
      }
      run.breakOff(error);
    } finally {
      io.progress.end();
    }
    return resultOf(run.interruption());
  });
}
