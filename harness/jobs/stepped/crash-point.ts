// Tests one crash point: lets new workers recover, asks the control runs about any difference, and names the outcome.

import { groupBy } from "../../core/collections.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { assumeHarmlessRepeats, assumeHarmlessWrite, assumeKeys, hasKeys } from "../../service/assumptions.ts";
import { type AppPlan, hasSelfReportedEffects } from "../../service/plan.ts";
import { remembersKey } from "../../service/providers/idempotency-keys.ts";
import { listAssumedRetries } from "../../service/queues/job-options.ts";
import type { Assumption } from "../../verdict/property.ts";
import { type Difference, listAssumedHosts } from "./compare-effects.ts";
import { ControlRuns } from "./controls.ts";
import type { SuspectedHarm } from "./crash-testbed.ts";
import { isCompleted, omitsFollowUp, readEnding } from "./job-state.ts";
import { listAllEffects, type RecoveryChecker } from "./judge.ts";
import type { CrashState, JobRecording } from "./record.ts";
import { CrashRecovery, type Recovery } from "./recover.ts";
import type { TimedJob } from "./run-workers.ts";
import type { JobEffect, Snapshot } from "./snapshot.ts";
import { listCrashLeftovers, listJobHolders } from "./stored-job.ts";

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
    let recovery = await recover();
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
