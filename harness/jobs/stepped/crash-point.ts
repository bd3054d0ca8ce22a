// Tests one crash point: lets new workers recover, asks the control runs about any difference, and names the outcome.

import { groupBy } from "../../core/collections.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { assumeHarmlessRepeats, assumeHarmlessWrite, assumeKeys, hasKeys } from "../../service/assumptions.ts";
import { type AppPlan, hasSelfReportedEffects } from "../../service/plan.ts";
import { remembersKey } from "../../service/providers/idempotency-keys.ts";
import { listAssumedRetries } from "../../service/queues/job-options.ts";
import { identifyJob } from "../../service/queues/known-job.ts";
import { listKnownJobs } from "../../service/queues/known-jobs.ts";
import type { Assumption } from "../../verdict/property.ts";
import { type Difference, listAssumedHosts } from "./compare-effects.ts";
import { ControlRuns } from "./controls.ts";
import type { SuspectedHarm } from "./crash-testbed.ts";
import { hasOpenJob, isCompleted, omitsFollowUp, readEnding, usesKnownQueue } from "./job-state.ts";
import { listAllEffects, type RecoveryChecker } from "./judge.ts";
import { type Obstacle, toState } from "./other-crashes.ts";
import type { CrashState, JobRecording } from "./record.ts";
import { CrashRecovery, type Recovery } from "./recover.ts";
import type { TimedJob } from "./run-workers.ts";
import type { JobEffect, Snapshot } from "./snapshot.ts";
import { hasFailureRecord, listCrashLeftovers, listJobHolders } from "./stored-job.ts";

const ALLOWED_FAILURES_BY_GUARANTEE: Record<NonNullable<AppPlan["guarantee"]>, readonly CrashStep["outcome"][]> = {
  "exactly-once": [],
  "at-least-once": ["repeated"],
  "at-most-once": ["lost", "half-done"],
};

const MAX_NAMED_FIELDS = 3;

type SelectCalls = (earlier: readonly JobEffect[]) => readonly JobEffect[];

export class CrashPointTester {
  readonly controls: ControlRuns;
  private readonly job: TimedJob;
  private readonly judge: RecoveryChecker;
  private readonly plan: AppPlan;
  private readonly recoverer: CrashRecovery;
  private readonly recoveries = new Map<CrashState, Recovery>();
  private readonly selectInFlight: SelectCalls | undefined;
  /** The latest crash before any call, with the data when the next attempt was about to make its first call. */
  private secondAttempt: { first: CrashState; snapshot: Snapshot } | undefined;

  /**
   * @param selectInFlight the calls that the fault kept the worker from recording, so that it cannot avoid repeating
   * them. By default, those before a crash
   */
  constructor(job: TimedJob, judge: RecoveryChecker, selectInFlight?: SelectCalls) {
    this.selectInFlight = selectInFlight;
    this.job = job;
    this.judge = judge;
    this.plan = job.testbed.deployment.options.plan;
    this.recoverer = new CrashRecovery(job, judge);
    this.controls = new ControlRuns(job, judge);
  }

  /** Tests recovery from one crash state. Calling it again for the same state confirms the result with longer waits. */
  async test(state: CrashState, onSweeperWait: (activity: string) => void): Promise<CrashStep[]> {
    const { recoverer, controls, judge } = this;
    const suspect = (harm: SuspectedHarm | undefined) => this.job.testbed.onSuspicion?.(state.command, harm);
    const options = {
      earlier: this.recoveries.get(state),
      acknowledgement: controls.acknowledgement,
      onSweeperWait,
      onSuspectedLoss: () => suspect(this.plan.guarantee === "at-most-once" ? undefined : "lost"),
    };
    const recover = async (more: { fastAttempt?: Recovery } = {}): Promise<Recovery> => {
      const attempt = await recoverer.recover(state, { ...options, ...more });
      const summarize = () => {
        const { missing, repeated } = judge.compare(state, attempt);
        return `${missing.length > 0} ${state.followsEffect && repeated.length > 0}`;
      };
      const before = summarize();
      await controls.explain(state, attempt);
      // An attempt that took noise for the job's work stopped at the wrong time.
      return summarize() === before ? attempt : await recover(more);
    };
    const isBeforeCalls = state.effectsBefore.length === 0 && !options.earlier && !this.selectInFlight;
    let recovery = await (isBeforeCalls ? this.noteSecondAttempt(state, recover) : recover());
    // The snapshot has delayed a call, which a duration that the job stores may show.
    const differences = Object.values(judge.compare(state, recovery)).flat();
    if (isBeforeCalls && this.secondAttempt?.first === state && differences.some(({ isOutlier }) => isOutlier))
      recovery = await recover();
    if (!this.selectInFlight && this.buildRows(state, recovery).some(({ repeatsEarlierCalls }) => repeatsEarlierCalls))
      this.job.concurrentCalls ??= await controls.countConcurrentCalls();
    // The fast clock may itself cause a loss or a repeat. A missed deadline was observed before it.
    const hasHarm = this.buildRows(state, recovery).some((step) => isCrashFailure(step) && step.outcome !== "late");
    if (hasHarm && recovery.periods.some(({ isFast }) => isFast)) recovery = await recover({ fastAttempt: recovery });
    this.recoveries.set(state, recovery);
    const rows = this.buildRows(state, recovery);
    const failures = rows.filter(isCrashFailure).map(({ outcome }) => outcome);
    suspect((["lost", "half-done"] as const).find((harm) => failures.includes(harm)));
    const { checkFailure } = recovery;
    if (
      checkFailure &&
      rows.every(({ outcome }) => outcome !== "unknown") &&
      !(await controls.failsCheckWithoutFault(recovery))
    )
      this.job.testbed.deployment.checks.note({
        ...checkFailure,
        message: `${checkFailure.message} The fault had hit after ${state.command}.`,
      });
    return rows;
  }

  /** Saves the data at the first call of a recovery. That is what a second crash would leave, at no further start. */
  private async noteSecondAttempt(first: CrashState, recover: () => Promise<Recovery>): Promise<Recovery> {
    const { testbed } = this.job;
    let saving: Promise<Snapshot | undefined> | undefined;
    // On a fast clock, the snapshot could outlast the call's timeout.
    const save = async () => (testbed.clock?.programSpeed === 1 ? await testbed.takeSnapshot() : undefined);
    testbed.beforeCall = () => (saving ??= save().catch(() => undefined));
    const recovery = await recover().finally(() => (testbed.beforeCall = undefined));
    const snapshot = await saving;
    // A call that was not the recovery's own came from a control run.
    if (snapshot?.effects.length === 0 && recovery.snapshots.some(({ effects }) => effects.length > 0))
      this.secondAttempt = { first, snapshot };
    return recovery;
  }

  /**
   * Crashes the job's next attempt too, before its first call. A queue may give up on such a job, so only a loss
   * without any record fails.
   */
  async crashAgain(onSweeperWait: (activity: string) => void): Promise<CrashStep[] | Obstacle> {
    const { job, judge } = this;
    const { testbed, recording } = job;
    if (!testbed.job?.calls.length) return { obstacle: "the job makes no outside call" };
    if (testbed.fixedClockReason) return { obstacle: "it needs a clock that can be advanced" };
    if (!this.secondAttempt) return { obstacle: "no redelivery was seen at normal speed" };
    const { first, snapshot } = this.secondAttempt;
    const state = toState("a second crash", snapshot, []);
    const hasRun = ({ effects }: Snapshot) => effects.length > 0;
    // Bull and BullMQ fail a job that stalls twice, and delete it only if `removeOnFail` says so.
    const isRemoved = (now: Snapshot) =>
      recording.library?.name.startsWith("Bull") === true &&
      usesKnownQueue(recording) &&
      !listKnownJobs(now).some((one) => listKnownJobs(snapshot).map(identifyJob).includes(identifyJob(one)));
    const isFailed = (now: Snapshot) => readEnding(recording, [now])?.state === "failed";
    const isDecided = (now: Snapshot) => hasRun(now) || isFailed(now) || isRemoved(now);
    const isKept = ({ snapshots }: Recovery) =>
      snapshots.some(isDecided) || hasFailureRecord(recording, snapshot, snapshots.at(-1)!, testbed.job!.data);
    const options = { isDecided, onSweeperWait, onSuspectedLoss() {} };
    // A record passes however long the job stays there, so only the confirmation of a loss needs the full waits.
    let recovery = await new CrashRecovery({ ...job, hasConfirmedLoss: true }, judge).recover(state, options);
    if (!isKept(recovery)) recovery = await this.recoverer.recover(state, { ...options, earlier: recovery });
    const end = recovery.snapshots.at(-1)!;
    const step = { after: state.command, changed: [], backAfterMs: recovery.backAfterMs };
    // Workers whose queue has failed the job can serve the next situation.
    testbed.isAtRest ||= isFailed(end) && !hasOpenJob(recording, end);
    if (!recovery.snapshots.some(hasRun) && isRemoved(end))
      return [{ ...step, outcome: "safe", isRemovedOnFailure: true }];
    if (isKept(recovery)) return [{ ...step, outcome: "safe" }];
    if (recovery.isUnconfirmed || recovery.periods.some(({ isFast }) => isFast))
      return { obstacle: "a run on a fast clock was inconclusive" };
    const firstRecovery = this.recoveries.get(first)!;
    const callAt = firstRecovery.timeline.findIndex(({ kind }) => kind === "output");
    const earlier = this.tell(first, 0, { ...firstRecovery, timeline: firstRecovery.timeline.slice(0, callAt) }).slice(
      1,
    );
    const crash = { atMs: earlier.at(-1)!.atMs, process: "worker-2", kind: "fault" as const, text: "is killed too" };
    recovery.timeline = recovery.timeline.map((entry) => ({ ...entry, process: "worker-3" }));
    return this.buildRows({ ...state, timeline: [...earlier, crash] }, recovery).map((row) => ({
      ...row,
      outcome: "lost",
    }));
  }

  /** Judges a state in which the job has ended, so that there is nothing to recover. */
  judgeEnded(state: CrashState): CrashStep[] {
    const end = { ...state.snapshot, effects: this.job.testbed.hasEffectsInData ? state.snapshot.effects : [] };
    return this.buildRows(state, { snapshots: [end], periods: [], timeline: [], writeKinds: [] });
  }

  /** Lists each field that differed after some crash without being reported. */
  listIgnored(): { field: string; reason: string }[] {
    const all = [...this.recoveries].flatMap(([state, recovery]) => this.judge.listIgnored(state, recovery));
    return [...new Map(all.map((one) => [one.field, one])).values()];
  }

  /**
   * Builds the report rows for one snapshot: a crash after its write, and after each following side effect. All leave
   * the same data, so they share one recovery.
   */
  private buildRows(state: CrashState, recovery: Recovery): CrashStep[] {
    const { command, statement, changed, effectsBefore, effectsAfter } = state;
    const { guarantee = "exactly-once", recoverWithinMs } = this.plan;
    const hasNoDeadline =
      recovery.periods.length > 0 && this.job.testbed.fixedClockReason && recoverWithinMs === undefined;
    const isOpen =
      recovery.isUnconfirmed || (hasNoDeadline && (this.recoverer.isPending(state, recovery) || recovery.blocksQueue));
    return Array.from({ length: effectsAfter.length - effectsBefore.length + 1 }, (_, newEffects): CrashStep => {
      const earlier = effectsAfter.slice(0, effectsBefore.length + newEffects);
      const crash = { ...state, effectsBefore: earlier };
      const step = {
        ...(newEffects === 0
          ? { after: command, statement, changed }
          : { after: `the effect "${earlier.at(-1)!.identity}"`, changed: [] }),
        backAfterMs: recovery.backAfterMs,
        ...this.findOutcome(crash, recovery, recovery.isLate === true && newEffects === 0),
      };
      // The providers answered the new workers as if all of the state's calls had arrived, which is not true of this
      // row.
      const isForeign = ({ key, wasRejected }: JobEffect) => wasRejected && !earlier.some((one) => one.key === key);
      const isMisled = earlier.length < effectsAfter.length && listAllEffects(crash, recovery).some(isForeign);
      if (isMisled && step.outcome !== "safe") return { after: step.after, changed: step.changed, outcome: "unknown" };
      const mayChange = step.outcome !== "repeated" && (step.outcome !== "safe" || guarantee !== "at-least-once");
      if (isOpen && mayChange) return { ...step, outcome: "unknown" };
      if (step.outcome === "lost" && this.isLoggedLate(state))
        return { ...step, outcome: "unknown", isLoggedLate: true };
      const { repeated, additional } = this.judge.compare(crash, recovery);
      const excuse = this.findExcuse(step, repeated);
      const extraCalls = additional.flatMap(({ effect }) => effect?.identity ?? []);
      const judged = {
        ...step,
        ...this.findAssumptions(crash, recovery, additional),
        ...(extraCalls.length > 0 && { extraCalls }),
      };
      if (excuse || step.outcome === "safe") return { ...judged, excuse };
      return {
        ...judged,
        timeline: this.tell(state, newEffects, recovery),
        ...(keepsTemporaryKey(this.job.recording, state.snapshot) && { keepsLock: true }),
        ...(omitsFollowUp(this.job.recording, state.snapshot, recovery.snapshots) && { omitsFollowUp: true }),
        lacksStalledCheck: recovery.lacksStalledCheck,
        wasAcknowledged: isCompleted(this.job.recording, state.snapshot),
        ending: readEnding(this.job.recording, recovery.snapshots),
      };
    });
  }

  /**
   * A known queue acknowledges a job after its handler has returned. A line that comes later, as from a `completed`
   * listener, is not the job's work.
   */
  private isLoggedLate(state: CrashState): boolean {
    const { recording } = this.job;
    const last = recording.states.findLastIndex(({ snapshot }) => !isCompleted(recording, snapshot));
    return hasSelfReportedEffects(this.plan) && last >= 0 && recording.states.indexOf(state) > last;
  }

  private findExcuse(
    { outcome, repeatsEarlierCalls, affected = [], differences = [] }: CrashStep,
    repeated: readonly Difference[],
  ): CrashStep["excuse"] {
    const { guarantee = "exactly-once", given, effects } = this.plan;
    if (ALLOWED_FAILURES_BY_GUARANTEE[guarantee].includes(outcome)) return "guarantee";
    // An effect option asks for exactly once, but only of the effect that it names.
    const isCall = (subject: string) => this.job.testbed.job?.calls.some((call) => subject.includes(`"${call}`));
    const isLenient = !given?.options.guarantee && (!effects || affected.every(isCall));
    const isPreventable = repeatsEarlierCalls || repeated.some(({ effect }) => effect && hasKeys(effect, this.plan));
    return isLenient && outcome === "repeated" && differences.length === 0 && !isPreventable
      ? "unrecorded call"
      : undefined;
  }

  /** Lists what the run assumed, if the job depended on it. */
  private findAssumptions(
    crash: CrashState,
    recovery: Recovery,
    additional: readonly Difference[],
  ): Pick<CrashStep, "assumptions"> {
    const wasRetried =
      readEnding(this.job.recording, recovery.snapshots)?.state === "retried" || crash.hasFailedAttempt;
    const { repeated } = this.judge.compareDelayedJobs([crash.snapshot, ...recovery.snapshots]);
    const assumptions = [
      ...listAssumedHosts(listAllEffects(crash, recovery)).map(assumeKeys),
      ...listExtraWrites(additional),
      ...assumeHarmlessRepeats(repeated, this.plan.guarantee),
      ...(wasRetried ? listAssumedRetries(this.plan, "stepped") : []),
    ];
    return assumptions.length > 0 ? { assumptions } : {};
  }

  private repeatsEarlierCalls({ effectsBefore }: CrashState, repeated: readonly Difference[]): boolean {
    const { concurrentCalls = 1, recording } = this.job;
    const calls = effectsBefore.filter(({ call }) => call);
    const inFlight = this.selectInFlight?.(calls) ?? calls.slice(-concurrentCalls);
    return !this.judge.effects.areInFlight(repeated, inFlight, recording.finished.effects);
  }

  /** Joins the job's steps up to the crash with those of the recovery. */
  private tell(state: CrashState, newEffects: number, recovery: Recovery): TimelineEntry[] {
    const { atMs, timeline, command, effectsBefore } = state;
    const recorded = atMs === undefined ? [] : (this.job.recording.timeline ?? []);
    // A call that the job does not await may arrive while a later write is paused. It had not happened when that write
    // was sent.
    const calls = recorded.filter(({ kind }) => kind === "output");
    const unsent = calls.slice(effectsBefore.length + newEffects);
    const lastCallMs = newEffects > 0 ? (calls[effectsBefore.length + newEffects - 1]?.atMs ?? 0) : 0;
    const crashMs = timeline?.at(-1)?.atMs ?? Math.max(lastCallMs, atMs ?? 0);
    const text = atMs === undefined ? `is killed (${command})` : "is killed";
    const before = timeline ?? [
      ...recorded.filter((entry) => entry.atMs <= crashMs && !unsent.includes(entry)),
      { atMs: crashMs, process: "worker-1", kind: "fault" as const, text },
    ];
    return toStory([...before, ...recovery.timeline.map((entry) => ({ ...entry, atMs: crashMs + entry.atMs }))]);
  }

  private findOutcome(state: CrashState, recovery: Recovery, isLate: boolean): Omit<CrashStep, "after" | "changed"> {
    const { recording } = this.job;
    const { snapshots, blocksQueue, waitedMs } = recovery;
    const last = snapshots.at(-1)!;
    const { missing, repeated, changed, reused } = this.judge.compare(state, recovery);
    if (reused.length > 0) return { outcome: "key reused", ...describeDifferences(reused.slice(0, 1)) };
    if (blocksQueue)
      return { outcome: "blocks the queue", storedIn: listCrashLeftovers(recording, state.snapshot, last) };
    // If the job both omitted one write and repeated another, report whichever of the two the user's delivery guarantee
    // forbids.
    if (missing.length > 0 && (repeated.length === 0 || this.plan.guarantee !== "at-most-once")) {
      const outcome = state.effectsBefore.length + last.effects.length > 0 ? "half-done" : "lost";
      return { outcome, ...describeDifferences(missing), storedIn: listJobHolders(recording, last), waitedMs };
    }
    if (changed.length > 0) return { outcome: "wrong content", ...describeDifferences(changed) };
    if (isLate) return { outcome: "late" };
    if (repeated.length === 0) return { outcome: "safe" };
    const forgotten = repeated.find(({ effect }) =>
      listAllEffects(state, recovery).some((first) => first.key === effect?.key && !remembersKey(first, effect?.atMs)),
    );
    return {
      outcome: "repeated",
      ...describeDifferences(repeated),
      expiredKey: findExpiredKey(recording, state.snapshot, recovery),
      keyWindowMs: forgotten?.effect?.providerKey?.windowMs,
      changedKeys: this.judge.effects.findChangedKeys(repeated, listAllEffects(state, recovery)),
      ...(this.repeatsEarlierCalls(state, repeated) && { repeatsEarlierCalls: true }),
    };
  }
}

/** Turns the workers' steps into a finding's timeline, which begins when the first worker takes the job. */
export const toStory = (entries: readonly TimelineEntry[]): TimelineEntry[] => [
  { atMs: 0, process: "worker-1", kind: "life", text: "takes the job" },
  ...entries.map((entry) => ({
    ...entry,
    kind: entry.kind === "output" ? ("command" as const) : entry.kind,
    atMs: entry.atMs - entries[0]!.atMs,
  })),
];

/**
 * Whether a snapshot has a key of the program's own that the recorded job sets and deletes again, as it does a lock.
 */
const keepsTemporaryKey = ({ states, finished, queued, library }: JobRecording, { keys }: Snapshot): boolean =>
  [...keys].some(
    ([id, { key }]) =>
      !library?.owns(String(key)) &&
      ![queued, finished].some((one) => one.keys.has(id)) &&
      states.some(({ snapshot }) => snapshot.keys.has(id)),
  );

/** Finds a key that a finished job keeps, such as a "done" marker, and that expired before the job returned. */
function findExpiredKey(
  { queued, finished, library }: JobRecording,
  crash: Snapshot,
  { backAfterMs = 0 }: Recovery,
): CrashStep["expiredKey"] {
  const expired = [...crash.keys].find(
    ([id, { key, ttlMs }]) =>
      ttlMs >= 0 && ttlMs < backAfterMs && finished.keys.has(id) && !queued.keys.has(id) && !library?.owns(String(key)),
  );
  return expired && { name: redactAndTruncate(String(expired[1].key), 60), ttlMs: expired[1].ttlMs };
}

/** One assumption for each table or key pattern that the job's error path wrote. */
function listExtraWrites(additional: readonly Difference[]): Assumption[] {
  const writes = additional.flatMap(({ table, data }) => (table && data ? { table, field: data.field } : []));
  return [...groupBy(writes, ({ table }) => table)].map(([table, own]) =>
    assumeHarmlessWrite(table, own.length > MAX_NAMED_FIELDS ? [table] : own.map(({ field }) => field)),
  );
}

const describeDifferences = (all: readonly Difference[]): Pick<CrashStep, "affected" | "differences"> => ({
  affected: [...new Set(all.map(({ subject }) => subject))],
  differences: all.flatMap(({ data }) => data ?? []),
});
