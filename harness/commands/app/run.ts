// The test of jobs on real processes. It runs the planned rows of the table of situations, and stores one result for
// all of them.

import { HarnessError } from "../../core/errors.ts";
import { assembleAppResult } from "../../jobs/result/assemble-result.ts";
import { addSteppedRows, type WorkerObservations } from "../../jobs/result/worker-test.ts";
import type { Runner } from "../../jobs/situations.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { matchesKnownFinding, selectAcceptedFindings } from "../../results/known.ts";
import { formatProgramName, readFindingsAndCoverage } from "../../results/tested.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { describeUncomparedFiles, discardRunButKeepOutput } from "./output.ts";
import type { AppRequest } from "./request.ts";
import { runTimedRows, type TimedObservations } from "./timed.ts";

const CONTINUES_AFTER_FAILURE =
  "The test has failed, and continues with the other faults. Ctrl-C reports the defects so far, and --bail stops at the first.";

/** Lists the runners that the plan's rows name, in the order in which they run. The faults of `--faults` are timed. */
function listRunners({ plan, redelivery: firstJob }: AppRequest): Runner[] {
  const { situations = [], check, work, effects } = plan;
  const named = new Set(situations.flatMap(({ runs }) => runs));
  if (named.size === 0) named.add("timed");
  if (firstJob) named.add("stepped");
  // Stepping runs one job dozens of times, which `--check` could take for duplicates. It also uses up a producer that
  // adds its jobs only once.
  const needsUntouchedProgram = check !== undefined || (work.from === "command" && !effects);
  const order: Runner[] = needsUntouchedProgram ? ["timed", "stepped"] : ["stepped", "timed"];
  return order.filter((runner) => named.has(runner));
}

/** Announces a defect. The rest of the run may take minutes, so its source line and fix come with it. */
function describeFound(message: string, story: AppResult["findings"][number]["story"]): string {
  const { source, fix } = story ?? {};
  return `Found: ${message}${source ? ` See ${source.place}.` : ""}${fix ? `\nFix: ${fix}` : ""}`;
}

/** Runs `harness app`, and stores the result. */
export async function recordAppRun(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, externalServer, config, replay, replayAll } = request;
    const redis = externalServer === undefined ? await run.findRedis(request) : undefined;
    const seen: WorkerObservations = { deliveries: {}, outcomes: {}, checkFailures: [], leftOut: [] };
    let timed: TimedObservations = { armRounds: [], faults: [], faultsReason: null };
    const runners = listRunners(request);
    function resultOf(interrupted?: string): AppResult {
      const { armRounds, leftOut = [], learned, sources, ...ofTrials } = timed;
      const meta = { ...run.envelope(), ...ofTrials, config, replay, replayAll, interrupted };
      const files = seen.job ? [] : describeUncomparedFiles(plan, io.cwd);
      const result = assembleAppResult({
        plan: { ...plan, ...learned },
        armRounds,
        sources,
        meta: { ...meta, leftOut: [...request.leftOut, ...leftOut, ...files] },
      });
      return runners.includes("stepped") ? addSteppedRows(result, plan, seen) : result;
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
        for (const { message, story } of resultOf().findings)
          if (story) announce(describeFound(message, request.bail ? undefined : story));
      run.save("the run ended before it had tested every fault");
    }
    function continues(): boolean {
      if (io.signal.aborted || run.interruption() || seen.hasFailedAlone) return false;
      if (listNewFindings().length === 0) return true;
      if (!request.bail) announce(CONTINUES_AFTER_FAILURE);
      return !request.bail;
    }

    const runRows: Record<Runner, () => Promise<void>> = {
      async stepped() {
        const { runSteppedRows } = await import("./stepped.ts");
        await runSteppedRows({ request, redis: redis!, run, io, seen, saveProgress, announce, continues });
      },
      async timed() {
        timed = await runTimedRows({ request, redis, run, io, known, seen });
        // `harness check` reads the history by the stored plan.
        run.folder.writePlan({ ...plan, ...timed.learned });
      },
    };

    run.folder.writePlan(plan);
    run.begin(resultOf);
    try {
      for (const runner of runners)
        if (continues()) await runRows[runner]();
        else if (runner === "timed" && request.bail) timed.leftOut = ["all trials (--bail)"];
      seen.hasBailed = request.bail && listNewFindings().length > 0;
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
