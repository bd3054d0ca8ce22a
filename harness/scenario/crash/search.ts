// Tests a worker crash after every command of one job: records the job, checks recovery from each snapshot, and confirms the failures.

import { type AppPlan, isReadFromData } from "../../program/plan.ts";
import { hasRole } from "../../program/queues.ts";
import { type CrashStep, type CrashSteps, isCrashFailure } from "../../results/app-schema.ts";
import { hasOwnData, isLossCausedByQueueLibrary, listCrashLeftovers, listJobLocations } from "./judge.ts";
import { type CrashState, type JobRecording, recordJob } from "./record.ts";
import { CrashRecovery, type Recovery } from "./recover.ts";
import type { CrashTestbed } from "./testbed.ts";

/** Tests a worker crash after each command of one job. @throws UntestableJob if the job cannot be run one command at a time */
export async function killAtEachStep(
  testbed: CrashTestbed,
  ignored: readonly string[],
  show: (activity: string) => void,
): Promise<CrashSteps> {
  show("recording one job");
  await testbed.start();
  const recording = await recordJob(testbed);
  const recoverer = new CrashRecovery(testbed, recording);
  await recoverer.runControl(ignored);
  const { states, library, sampledCommands } = recording;
  const { plan } = testbed.deployment.options;
  const { fixedClockReason } = testbed;
  const hasDeadline = !fixedClockReason || plan.recoverWithinMs !== undefined;

  /** Whether only the queue library's bookkeeping follows this state. */
  const isFinished = (state: CrashState) =>
    states
      .slice(states.indexOf(state) + 1)
      .every(
        ({ changed, effectsAfter }) =>
          effectsAfter.length === state.effectsAfter.length &&
          changed.every((place) => library?.owns(place) && hasRole("noJobs", place)),
      );
  const recoveries = new Map<CrashState, Recovery>();

  /** Tests recovery from one crash state. Calling it again for the same state confirms the result with longer waits. */
  async function test(state: CrashState): Promise<CrashStep[]> {
    const position = `${recoveries.has(state) ? "confirming snapshot" : "snapshot"} ${states.indexOf(state) + 1} of ${states.length}`;
    show(`${position}, after ${state.command}`);
    // Two crash points need no test: before the job is dequeued, which the control run has covered, and after the job has finished.
    const isKnownSafe =
      (state === states[0] || (isFinished(state) && !isReadFromData(plan.effects) && library)) &&
      state.effectsBefore.length === state.effectsAfter.length;
    if (isKnownSafe) return [{ after: state.command, outcome: "safe", changed: state.changed }];
    const recovery = await recoverer.recover(state, recoveries.get(state), (waitMs) =>
      show(`${position}, waiting up to ${Math.round(waitMs / 1_000)} s for the job to be redelivered`),
    );
    recoveries.set(state, recovery);
    const steps = buildCrashReportRows(recording, recoverer, state, recovery);
    const isOpen = !hasDeadline && (recoverer.isPending(state, recovery) || recovery.blocksQueue);
    const mayChange = ({ outcome }: CrashStep) =>
      outcome !== "repeated" && (outcome !== "safe" || plan.guarantee !== "at-least-once");
    return steps.map((step) => (isOpen && mayChange(step) ? { ...step, outcome: "unknown" } : step));
  }

  const results: CrashStep[][] = [];
  for (const state of states) results.push(await test(state));
  function listWithExcuses(index: number): CrashStep[] {
    const isLost = results.map(([first]) => first?.outcome === "lost");
    const isGap = isLost[index] && isLossCausedByQueueLibrary(recording, index, isLost);
    return results[index]!.map((step) => {
      if (ALLOWED_FAILURES_BY_GUARANTEE[plan.guarantee ?? "exactly-once"].includes(step.outcome))
        return { ...step, excuse: "guarantee" };
      return isGap ? { ...step, excuse: "library" } : step;
    });
  }
  // Rerun one failing step for each kind of failure. The rerun waits longer, so its result replaces the first one.
  const confirmed = new Set<string>();
  for (const [index, state] of states.entries()) {
    const listFailures = () =>
      listWithExcuses(index)
        .filter(isCrashFailure)
        .map(({ outcome }) => outcome);
    const isCertain = (outcome: string) =>
      confirmed.has(outcome) || (outcome === "repeated" && !hasOwnData(recording, state.snapshot));
    if (listFailures().every(isCertain)) continue;
    results[index] = await test(state);
    for (const outcome of listFailures()) confirmed.add(outcome);
  }
  return {
    steps: states.flatMap((_, index) => listWithExcuses(index)),
    library: library?.name,
    fixedClockReason,
    sampledCommands,
  };
}

const ALLOWED_FAILURES_BY_GUARANTEE: Record<NonNullable<AppPlan["guarantee"]>, readonly CrashStep["outcome"][]> = {
  "exactly-once": [],
  "at-least-once": ["repeated"],
  "at-most-once": ["lost", "half-done"],
};

/** Builds the report rows for one snapshot: a crash after its write, and after each following side effect. All leave the same data, so they share one recovery. */
function buildCrashReportRows(
  recording: JobRecording,
  { judge, plan: { guarantee } }: CrashRecovery,
  state: CrashState,
  recovery: Recovery,
): CrashStep[] {
  const { command, changed, effectsBefore, effectsAfter } = state;
  const { snapshots, backAfterMs, blocksQueue, isLate, redeliveryCommands } = recovery;
  const last = snapshots.at(-1)!;
  const leftovers = listCrashLeftovers(recording, state.snapshot, last);
  return Array.from({ length: effectsAfter.length - effectsBefore.length + 1 }, (_, newEffects): CrashStep => {
    const earlier = effectsAfter.slice(0, effectsBefore.length + newEffects);
    const deviations = snapshots.map((snapshot) => judge.compare(earlier, snapshot));
    // A write counts as missing only if no snapshot after the crash contains it, because the program may clean up old rows once the clock has jumped.
    const missing = deviations[0]!.missing.filter((one) => deviations.every((other) => other.missing.includes(one)));
    const repeated = [...new Set(deviations.flatMap((one) => one.repeated))];
    const step =
      newEffects === 0
        ? { after: command, changed, backAfterMs }
        : { after: `the effect "${earlier.at(-1)!.identity}"`, changed: [], backAfterMs };
    const storedIn = leftovers.length > 0 ? leftovers : listJobLocations(recording, last);
    if (blocksQueue) return { ...step, outcome: "blocks the queue", storedIn };
    // If the job both omitted one write and repeated another, report whichever of the two the user's delivery guarantee forbids.
    if (missing.length > 0 && (repeated.length === 0 || guarantee !== "at-most-once"))
      return {
        ...step,
        outcome: earlier.length + last.effects.length > 0 ? "half-done" : "lost",
        affected: missing,
        storedIn,
      };
    if (repeated.length > 0 && !(isLate && newEffects === 0))
      return { ...step, outcome: "repeated", affected: repeated, redeliveryCommands };
    return { ...step, outcome: isLate && newEffects === 0 ? "late" : "safe" };
  });
}
