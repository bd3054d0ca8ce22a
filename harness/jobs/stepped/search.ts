// Tests a worker crash after every command of one job: records the job, checks recovery from each snapshot, and
// confirms the failures.

import { HarnessError } from "../../core/errors.ts";
import { type CrashStep, type CrashSteps, type ExtraCrashOutcome, isCrashFailure } from "../../results/app-schema.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { rerunJob } from "./controls.ts";
import { CrashPointTester } from "./crash-point.ts";
import { type CrashTestbed, MixedOutputError } from "./crash-testbed.ts";
import { removeHeartbeats } from "./heartbeats.ts";
import { usesKnownQueue } from "./job-state.ts";
import { RecoveryChecker } from "./judge.ts";
import { holdSeveralJobs, killJobChild, type Obstacle } from "./other-crashes.ts";
import { type CrashState, numberRepeatedCommands, recordJob } from "./record.ts";
import { runWorkers, type TimedJob } from "./run-workers.ts";
import { listChangedData } from "./snapshot.ts";
import { hasOwnData, isLossCausedByQueueLibrary } from "./stored-job.ts";

export type ShowActivity = (activity: string) => void;
/** Receives the steps that have been tested so far. */
export type SaveSteps = (steps: CrashStep[]) => void;

interface StepListeners {
  save?: SaveSteps;
  /** Receives only the steps whose outcome is final, whenever there is a new one. */
  saveConfirmed?: SaveSteps;
  /** Asked once a failure is confirmed. False ends the test there, as `--bail` does. */
  continues?(): boolean;
}

const OTHER_CRASHES = [
  { kind: "child process", name: "of only the job's child process", stage: killJobChild },
  { kind: "several jobs", name: "with several jobs in progress", stage: holdSeveralJobs },
] as const;

const SIMPLER_CRASH_FAILED: Obstacle = { obstacle: "a simpler crash did not pass" };

/** A recorded job, with the checker that knows its control runs. */
export interface PreparedJob {
  job: TimedJob;
  judge: RecoveryChecker;
}

/** Starts the workers, and records one job. @throws UntestableJob if the job cannot be run one command at a time */
export async function prepareJob(
  testbed: CrashTestbed,
  ignored: readonly string[],
  show: ShowActivity,
): Promise<PreparedJob> {
  show("recording one job");
  await testbed.start();
  const recording = await recordJob(testbed);
  const judge = new RecoveryChecker(recording, ignored);
  const job = await rerunJob(testbed, recording, judge);
  if (testbed.deployment.checks.hasCommand) {
    await runWorkers(job);
    if (await testbed.runCheck()) testbed.deployment.checks.hasCommand = false;
  }
  removeHeartbeats(recording, judge);
  numberRepeatedCommands(recording.states);
  return { job, judge };
}

/** Tests a worker crash after each command of one job. */
export async function killAtEachStep(
  { job, judge }: PreparedJob,
  show: ShowActivity,
  listeners: StepListeners,
): Promise<{ crashSteps: CrashSteps; leftOut: string[] }> {
  const { testbed, recording } = job;
  const tester = new CrashPointTester(job, judge);
  await tester.controls.anticipateDates();
  const { steps, isComplete } = await testSteps(job, tester, show, listeners);
  listeners.save?.(steps);

  const { library, sampledCommands } = recording;
  const leftOut = sampledCommands.map((command) => `worker-kill after later repetitions of ${command}`);
  if (!isComplete) leftOut.push("worker-kill at the later steps (--bail)");
  const otherCrashes: ExtraCrashOutcome[] = [];
  const hasPassed = !steps.some((step) => isCrashFailure(step) || step.outcome === "unknown");
  async function testOtherCrash({ name, stage }: (typeof OTHER_CRASHES)[number]): Promise<CrashStep[] | Obstacle> {
    if (!hasPassed) return SIMPLER_CRASH_FAILED;
    show(`a crash ${name}`);
    const staged = await stage(job, tester.controls.claim);
    if ("obstacle" in staged) return staged;
    const checker = judge.forEffectsOf(staged.recording);
    // The calls so far may belong to different jobs, so each of them can be in flight.
    const own = new CrashPointTester({ ...job, recording: staged.recording }, checker, (calls) => calls);
    return await testUntilFailure(own, staged.states, show);
  }
  function note(kind: ExtraCrashOutcome["kind"], name: string, result: CrashStep[] | Obstacle): void {
    if ("obstacle" in result) leftOut.push(`worker-kill ${name} (${result.obstacle})`);
    else otherCrashes.push(...result.map((step) => ({ ...step, kind })));
  }
  if (hasPassed) show("a second crash of the same job");
  note("twice", "twice in one job", hasPassed ? await tester.crashAgain(show) : SIMPLER_CRASH_FAILED);
  for (const crash of OTHER_CRASHES) note(crash.kind, crash.name, await testOtherCrash(crash).catch(toObstacle));
  const { fixedClockReason } = testbed;
  return {
    crashSteps: {
      steps,
      otherCrashes,
      ignored: tester.listIgnored(),
      library: library?.name,
      fixedClockReason,
      sampledCommands,
    },
    leftOut,
  };
}

/** Trouble with further jobs must not discard the results for one job. */
function toObstacle(error: unknown): Obstacle {
  if (error instanceof MixedOutputError)
    return { obstacle: "concurrent jobs printed into the same line, which a logger would prevent" };
  if (error instanceof HarnessError && error.code === "START_FAILED")
    return { obstacle: "--start failed for a further job" };
  throw error;
}

async function testUntilFailure(
  tester: CrashPointTester,
  states: readonly CrashState[],
  show: ShowActivity,
): Promise<CrashStep[]> {
  const steps: CrashStep[] = [];
  for (const state of states) {
    const first = await tester.test(state, show);
    steps.push(...(first.some(isCrashFailure) ? await tester.test(state, show) : first));
    if (steps.some(isCrashFailure)) break;
  }
  // Another job's effect does not make the missing job half-done.
  return steps.map((step) => (step.outcome === "half-done" ? { ...step, outcome: "lost" } : step));
}

async function testSteps(
  job: TimedJob,
  tester: CrashPointTester,
  show: ShowActivity,
  { save, saveConfirmed, continues }: StepListeners,
): Promise<{ steps: CrashStep[]; isComplete: boolean }> {
  const { testbed, recording } = job;
  const { states, library } = recording;

  /** Whether only the queue library's bookkeeping follows this state. */
  const isFinished = (state: CrashState) =>
    states
      .slice(states.indexOf(state) + 1)
      .every(
        ({ changed, effectsAfter }) =>
          effectsAfter.length === state.effectsAfter.length &&
          changed.every((place) => library?.owns(place) && hasRole("noJobs", place)),
      );

  /**
   * Whether the job still waits as it was added. A known queue's worker may have taken a wake-up signal, which new
   * workers do not need.
   */
  const isUntouched = (state: CrashState) =>
    state === states[0] ||
    (usesKnownQueue(recording) &&
      listChangedData(recording.queued, state.snapshot).every(
        (place) => library?.owns(place) && hasRole("noJobs", place),
      ));

  async function test(state: CrashState, activity: string): Promise<CrashStep[]> {
    const { command, statement, changed } = state;
    const position = `${activity} ${states.indexOf(state) + 1} of ${states.length}`;
    show(position);
    // Two crash points need no test: before the job is dequeued, which the control run has covered, and after the job
    // has finished.
    const isKnownSafe =
      (isUntouched(state) || (isFinished(state) && !testbed.hasEffectsInData && library)) &&
      state.effectsBefore.length === state.effectsAfter.length;
    if (isKnownSafe) return [{ after: command, statement, outcome: "safe", changed }];
    return await tester.test(state, (wait) => show(`${position}, ${wait}`));
  }

  const results: CrashStep[][] = [];
  function listWithExcuses(index: number): CrashStep[] {
    const isLost = results.map(([first]) => first?.outcome === "lost");
    const isGap = isLost[index] && isLossCausedByQueueLibrary(recording, index, isLost);
    return results[index]!.map((step) => (isGap ? { excuse: "library", ...step } : step));
  }
  const listUpTo = (end: number) => states.slice(0, end).flatMap((_, index) => listWithExcuses(index));

  const confirmed = new Set<string>();
  /** Reruns one failing step for each kind of failure. The rerun waits longer, so its result replaces the first one. */
  async function confirm(index: number): Promise<void> {
    const state = states[index]!;
    const listFailures = () =>
      listWithExcuses(index)
        .filter(isCrashFailure)
        .map(({ outcome }) => outcome);
    const isCertain = (outcome: string) =>
      confirmed.has(outcome) ||
      outcome === "key reused" ||
      (outcome === "repeated" && !hasOwnData(recording, state.snapshot));
    if (!listFailures().every(isCertain)) {
      results[index] = await test(state, `seen: ${listFailures()[0]}; confirming crash`);
      for (const outcome of listFailures()) confirmed.add(outcome);
      job.hasConfirmedLoss = confirmed.has("lost") || confirmed.has("half-done");
    }
    saveConfirmed?.(listUpTo(index + 1));
  }

  for (const [index, state] of states.entries()) {
    results.push(await test(state, "crash"));
    save?.(results.flat());
    // A step is confirmed after its successor, which tells whether a loss is a gap inside the queue library.
    if (index > 0) await confirm(index - 1);
    const steps = listUpTo(index);
    if (steps.some(isCrashFailure) && continues?.() === false) return { steps, isComplete: false };
  }
  await confirm(states.length - 1);
  return { steps: listUpTo(states.length), isComplete: true };
}
