// Runs the stepped rows of the table of situations: learns one job's effects in the redelivery test, and then gives
// that job a crash at each step, SIGTERM, and faults of its providers.

import { relative, resolve } from "node:path";
import { formatJobTitle } from "../../jobs/findings.ts";
import { findRepeatedWrite } from "../../jobs/result/crash-steps.ts";
import type { StagedFault } from "../../jobs/result/worker-findings.ts";
import { isRequired, isSearched, lacksCallFor, type WorkerObservations } from "../../jobs/result/worker-test.ts";
import { getSituation } from "../../jobs/situations.ts";
import { listSkippedCalls } from "../../jobs/stepped/call-loops.ts";
import { describeDelayedJobs } from "../../jobs/stepped/job-state.ts";
import { failEachCall, listCalls, terminateDuringJob } from "../../jobs/stepped/live-faults.ts";
import type { Obstacle } from "../../jobs/stepped/other-crashes.ts";
import { killAtEachStep, type PreparedJob, type ShowActivity } from "../../jobs/stepped/search.ts";
import { withholdEachReply } from "../../jobs/stepped/slow-provider.ts";
import { DefectiveJob, FailingJob, UntestableJob } from "../../jobs/stepped/source/first-run.ts";
import { describeMissingEffect } from "../../jobs/stepped/source/source.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { type CrashStep, isCrashFailure, listCrashes } from "../../results/app-schema.ts";
import { explainEqualJobs, listSteppedFaults } from "../../service/plan.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { withRecordedJob } from "./recorded-job.ts";
import { runRedeliveryTest } from "./redeliver-first.ts";
import type { AppRequest } from "./request.ts";

const LIVE_FAULTS = {
  "worker-terminate": terminateDuringJob,
  "provider-error": (job: PreparedJob, show: ShowActivity) => failEachCall(job, "error", show),
  "provider-reply-lost": (job: PreparedJob, show: ShowActivity) => failEachCall(job, "lost reply", show),
  "provider-slow": withholdEachReply,
};

export interface SteppedRun {
  request: AppRequest;
  redis: RedisInstallation;
  run: Run<"app">;
  io: CommandIo;
  /** Receives what the test observes, as soon as it does. */
  seen: WorkerObservations;
  /** Stores and announces what has been seen so far, so that an interruption keeps it. */
  saveProgress(): void;
  /** Prints a sentence, unless it has been printed before. */
  announce(text: string): void;
  /** Whether the run goes on to another situation. */
  continues(): boolean;
}

/** @throws HarnessError if the program does not run, and no timed trial could say why */
export async function runSteppedRows(stepped: SteppedRun): Promise<void> {
  const { request, redis, run, io, seen } = stepped;
  const { plan } = request;
  if (request.redelivery) await runFirstJob(stepped);
  io.signal.throwIfAborted();
  if (seen.hasFailedAlone || (seen.obstacle && !plan.effects)) return;
  // An effect option takes the place of the job's first write. It adds to the job's calls.
  const job = seen.job && (!plan.effects || seen.job.calls.length > 0) ? seen.job : undefined;
  const faults = listSteppedFaults(plan).filter(
    (fault): fault is StagedFault => !isSearched(fault) && (job !== undefined || fault === "worker-kill"),
  );
  if (faults.length === 0 || !stepped.continues()) return;
  const error = await withRecordedJob({ ...request, job }, redis, run, io, (prepared, show) =>
    injectFaults(stepped, faults, prepared, show),
  );
  if (!error) return;
  Object.assign(seen, { obstacle: error.message, hasFailedAlone: error instanceof FailingJob });
  if (!plan.workerFaults && !seen.hasFailedAlone)
    io.progress.note(
      `The job cannot be stepped, so its worker gets timed faults instead. ${error.message.split(/(?<=\.)\s/, 1)[0]}`,
    );
}

async function runFirstJob({ request: { plan, redelivery: search }, run, io, seen }: SteppedRun): Promise<void> {
  if (listSteppedFaults(plan).includes("second-job") && !explainEqualJobs(plan)) seen.jobPair = { steps: 0 };
  if (listSteppedFaults(plan).includes("claim-race")) seen.claimRace = { assumptions: [] };
  const warm = { ...search!.warm, deliveries: seen.deliveries, jobPair: seen.jobPair, claimRace: seen.claimRace };
  const { job, redelivery, error } = await runRedeliveryTest({ ...search!, warm }, run.folder, io);
  if (error && !(error instanceof UntestableJob) && isRequired(plan, seen, "redeliver")) throw error;
  if (job && (plan.effects || job.calls.length + job.data.length > 0)) Object.assign(seen, { job, redelivery });
  else seen.obstacle = error?.message ?? describeMissingEffect(plan);
  seen.hasFailedAlone = error instanceof FailingJob;
  seen.harmWithoutFault = error instanceof DefectiveJob ? error.harm : undefined;
}

async function injectFaults(
  { io, seen, saveProgress, announce, continues }: SteppedRun,
  faults: readonly StagedFault[],
  prepared: PreparedJob,
  show: ShowActivity,
): Promise<void> {
  const { checks, options } = prepared.job.testbed.deployment;
  function noteCheckFailures(fault: StagedFault | null): void {
    // A check that has failed once would say nothing new about a later fault.
    for (const failure of checks.takeFailures())
      if (!seen.checkFailures.some(({ check }) => check === failure.check))
        seen.checkFailures.push({ ...failure, fault });
  }

  function noteOutcome(fault: StagedFault, outcome: CrashStep[] | Obstacle): void {
    if (Array.isArray(outcome)) for (const step of outcome) addSource(step, io.cwd);
    seen.outcomes[fault] = outcome;
    seen.suspicion = undefined;
    noteCheckFailures(fault);
    saveProgress();
  }

  async function kill(showFault: ShowActivity): Promise<CrashStep[]> {
    const { crashSteps, leftOut } = await killAtEachStep(prepared, showFault, {
      save: (steps) => Object.assign(seen, { crashSteps: { steps, isPartial: true, sampledCommands: [] } }),
      saveConfirmed: (steps) => steps.some(isCrashFailure) && noteOutcome("worker-kill", steps),
      continues,
    });
    seen.crashSteps = crashSteps;
    seen.leftOut.push(...leftOut);
    return listCrashes(crashSteps);
  }

  noteCheckFailures(null);
  if (options.plan.check !== undefined && !checks.hasCommand)
    seen.leftOut.push("--check while one job is stepped (it fails after that job, even without a fault)");
  seen.library = prepared.job.recording.library?.name;
  seen.leftOut.unshift(...describeDelayedJobs(prepared.job.recording));
  seen.fixedClockReason = prepared.job.testbed.fixedClockReason;
  const skippedCalls = listSkippedCalls(listCalls(prepared)).length;
  // These faults come last, because they end the workers that the other situations share.
  const rank = (fault: string) => ["worker-terminate", "provider-slow"].indexOf(fault);
  for (const fault of faults.toSorted((a, b) => rank(a) - rank(b))) {
    if (fault === "provider-slow" && seen.fixedClockReason) continue;
    const { when } = getSituation(fault);
    if ((seen.job && lacksCallFor(fault, seen.job)) || !continues()) continue;
    show(when);
    if (skippedCalls > 0 && (fault === "provider-error" || fault === "provider-reply-lost"))
      seen.leftOut.push(`${fault} at ${skippedCalls} further calls in a loop`);
    const titles = new Map<string, string>();
    prepared.job.testbed.onSuspicion = (after, harm) => {
      if (harm) titles.set(after, formatJobTitle(harm, when));
      else titles.delete(after);
      [seen.suspicion] = [...titles].map(([step, title]) => `${title}, after ${step}.`);
      if (harm && !seen.outcomes[fault]) announce(`Suspected: ${titles.get(after)}. Confirming it.`);
      saveProgress();
    };
    noteOutcome(
      fault,
      fault === "worker-kill"
        ? await kill(show)
        : await LIVE_FAULTS[fault](prepared, (activity) => show(`${when}: ${activity}`)),
    );
  }
}

/**
 * Quotes the user's code at the write that was repeated, at the call that failed, or else at the last step before the
 * fault. No other step may stand in for it.
 */
function addSource(step: CrashStep, cwd: string): void {
  const { timeline = [] } = step;
  const faultAt = timeline.findIndex(({ kind, fault }) => kind === "fault" || fault);
  const marked = findRepeatedWrite(step) ?? timeline[timeline[faultAt]?.fault ? faultAt : faultAt - 1];
  [step.source] = quoteSource([{ place: marked?.place && resolve(cwd, marked.place) }], cwd);
  for (const entry of timeline) entry.place &&= relative(cwd, resolve(cwd, entry.place));
}
