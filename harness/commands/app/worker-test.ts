// The worker test: what `harness app` does if it is given jobs but no effect option. It stubs all outside hosts, learns one job's effects
// in the redelivery test, and then gives that job a crash at each step, SIGTERM, and faults of its providers.
import { relative, resolve } from "node:path";
import { HarnessError } from "../../core/errors.ts";
import { isInPrivateNetwork } from "../../core/own-servers/private-network.ts";
import { assembleAppResult } from "../../jobs/result/assemble-result.ts";
import type { StagedFault } from "../../jobs/result/worker-findings.ts";
import { addWorkerTest, type WorkerObservations } from "../../jobs/result/worker-test.ts";
import { failEachCall, MAX_FAULTED_CALLS, terminateDuringJob } from "../../jobs/stepped/live-faults.ts";
import type { Obstacle } from "../../jobs/stepped/other-crashes.ts";
import { killAtEachStep, type PreparedJob, type ShowActivity } from "../../jobs/stepped/search.ts";
import { describeMissingEffect } from "../../jobs/stepped/source/source.ts";
import type { AppResult, CrashStep } from "../../results/app-schema.ts";
import { isCrashFailure, listCrashes } from "../../results/app-schema.ts";
import { matchesKnownFinding, selectAcceptedFindings } from "../../results/known.ts";
import { formatProgramName, readFindingsAndCoverage } from "../../results/tested.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { withRecordedJob } from "./crash-steps.ts";
import { discardRunButKeepOutput } from "./output.ts";
import { runRedeliveryTest } from "./redeliver-first.ts";
import type { AppRequest } from "./run.ts";

const LIVE_FAULTS = {
  "worker-terminate": terminateDuringJob,
  "provider-error": (job: PreparedJob, show: ShowActivity) => failEachCall(job, "error", show),
  "provider-reply-lost": (job: PreparedJob, show: ShowActivity) => failEachCall(job, "lost reply", show),
};

const CONTINUES_AFTER_FAILURE =
  "The test has failed, and continues with the other faults. Ctrl-C reports the defects so far, and --bail stops at the first.";

export async function recordWorkerTest(request: AppRequest, io: CommandIo): Promise<RecordedRun<AppResult>> {
  return await recordRun({ kind: "app", request, io }, async (run) => {
    const { plan, config, replay, replayAll } = request;
    const seen: WorkerObservations = { deliveries: {}, outcomes: {}, keyedCalls: [], leftOut: [...request.leftOut] };
    const resultOf = (interrupted?: string) => {
      const meta = { ...run.envelope(), config, replay, replayAll, faults: [], faultsReason: null, interrupted };
      return addWorkerTest(assembleAppResult({ plan, armRounds: [], meta }), plan, seen);
    };
    const known = selectAcceptedFindings(request.accepted ?? [], "app", [formatProgramName(plan.command, config.role)]);
    const listNewFindings = () =>
      readFindingsAndCoverage(resultOf())!.found.filter((found) => !matchesKnownFinding(known, found));
    const shouldBail = () => request.bail && listNewFindings().length > 0;
    const laterFaults = plan.workerFaults!.filter((fault) => fault !== "redeliver");

    const announced = new Set<string>();
    function announce(text: string): void {
      if (!announced.has(text)) io.progress.announce(text);
      announced.add(text);
    }

    /** Stores and announces a fault's outcome, so that an interruption keeps it. */
    function noteOutcome(fault: StagedFault, outcome: CrashStep[] | Obstacle): void {
      if (Array.isArray(outcome)) for (const step of outcome) addSource(step, io.cwd);
      seen.outcomes[fault] = outcome;
      if (listNewFindings().length > 0) for (const { message } of resultOf().findings) announce(`Found: ${message}`);
      run.save("the run ended before it had tested every fault");
    }

    async function injectFaults(prepared: PreparedJob, show: ShowActivity): Promise<void> {
      const { effects } = prepared.job.recording.finished;
      seen.library = prepared.job.recording.library?.name;
      seen.keyedCalls = effects.flatMap(({ identity, key }) => (key === undefined ? [] : identity));
      if (effects.length > MAX_FAULTED_CALLS)
        seen.leftOut.push(`provider faults after the job's first ${MAX_FAULTED_CALLS} calls`);
      for (const fault of laterFaults) {
        if (shouldBail() || (fault.startsWith("provider") && seen.job!.calls.length === 0)) continue;
        const showFault = (activity: string) => show(`${fault}: ${activity}`);
        if (listNewFindings().length > 0) announce(CONTINUES_AFTER_FAILURE);
        showFault("running the job");
        if (fault === "worker-kill") {
          const saveConfirmed = (steps: CrashStep[]) => steps.some(isCrashFailure) && noteOutcome(fault, steps);
          const { crashSteps, leftOut } = await killAtEachStep(prepared, showFault, { saveConfirmed });
          seen.crashSteps = crashSteps;
          seen.leftOut.push(...leftOut);
        }
        noteOutcome(
          fault,
          fault === "worker-kill" ? listCrashes(seen.crashSteps) : await LIVE_FAULTS[fault](prepared, showFault),
        );
      }
    }

    const redis = await run.findRedis(request);
    run.folder.writePlan(plan);
    run.begin(resultOf);
    try {
      const search = request.redelivery!;
      const { job, jobFailure, redelivery } = await runRedeliveryTest(
        { ...search, warm: { ...search.warm, deliveries: seen.deliveries } },
        run.folder,
        io,
      );
      const hasEffect = job && job.calls.length + job.data.length > 0;
      if (hasEffect) Object.assign(seen, { job, redelivery: search.warm?.redelivers ? redelivery : undefined });
      io.signal.throwIfAborted();
      if (!hasEffect) seen.obstacle = jobFailure ?? (job ? describeMissingEffect(plan) : readReason(redelivery));
      else if (laterFaults.length > 0 && !shouldBail()) {
        const error = await withRecordedJob(
          { ...request, job, refusesOutside: !isInPrivateNetwork() },
          redis,
          run,
          io,
          injectFaults,
        );
        seen.obstacle = error?.message;
      }
    } catch (error) {
      if (error instanceof HarnessError && !io.signal.aborted) {
        discardRunButKeepOutput(error, run.folder, io.cwd, "redeliver");
        throw error;
      }
      run.breakOff(error);
    } finally {
      io.progress.end();
    }
    return resultOf(run.interruption());
  });
}

const readReason = (redelivery: AppResult["redelivery"]): string | undefined =>
  redelivery?.properties?.find((property) => property.state === "not tested")?.message;

/** Quotes the user's code at the call that failed, or else at the last step before the fault. No other step may stand in for it. */
function addSource(step: CrashStep, cwd: string): void {
  const { timeline = [] } = step;
  const faultAt = timeline.findIndex(({ kind, fault }) => kind === "fault" || fault);
  const marked = timeline[timeline[faultAt]?.fault ? faultAt : faultAt - 1];
  [step.source] = quoteSource([{ place: marked?.place && resolve(cwd, marked.place) }], cwd);
  for (const entry of timeline) entry.place &&= relative(cwd, resolve(cwd, entry.place));
}
