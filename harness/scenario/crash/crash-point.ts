// Tests one crash point: lets new workers recover, asks the control runs about any difference, and names the outcome.
import type { AppPlan } from "../../program/plan.ts";
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import { ControlRuns } from "./controls.ts";
import type { Difference, RecoveryChecker } from "./judge.ts";
import type { CrashState } from "./record.ts";
import { CrashRecovery, type Recovery } from "./recover.ts";
import type { TimedJob } from "./run-workers.ts";
import { listCrashLeftovers, listJobHolders } from "./stored-job.ts";

const ALLOWED_FAILURES_BY_GUARANTEE: Record<NonNullable<AppPlan["guarantee"]>, readonly CrashStep["outcome"][]> = {
  "exactly-once": [],
  "at-least-once": ["repeated"],
  "at-most-once": ["lost", "half-done"],
};

export class CrashPointTester {
  readonly controls: ControlRuns;
  private readonly job: TimedJob;
  private readonly judge: RecoveryChecker;
  private readonly plan: AppPlan;
  private readonly recoverer: CrashRecovery;
  private readonly recoveries = new Map<CrashState, Recovery>();

  constructor(job: TimedJob, judge: RecoveryChecker) {
    this.job = job;
    this.judge = judge;
    this.plan = job.testbed.deployment.options.plan;
    this.recoverer = new CrashRecovery(job, judge);
    this.controls = new ControlRuns(job, judge);
  }

  /** Tests recovery from one crash state. Calling it again for the same state confirms the result with longer waits. */
  async test(state: CrashState, onSweeperWait: (activity: string) => void): Promise<CrashStep[]> {
    const { recoverer, controls, judge } = this;
    const options = { earlier: this.recoveries.get(state), acknowledgement: controls.acknowledgement, onSweeperWait };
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
    // The fast clock may itself cause a loss or a repeat. A missed deadline was observed before it.
    const hasHarm = this.buildRows(state, recovery).some((step) => isCrashFailure(step) && step.outcome !== "late");
    if (hasHarm && recovery.periods.some(({ isFast }) => isFast)) recovery = await recover({ fastAttempt: recovery });
    this.recoveries.set(state, recovery);
    return this.buildRows(state, recovery);
  }

  /** Lists each field that differed after some crash without being reported. */
  listIgnored(): { field: string; reason: string }[] {
    const all = [...this.recoveries].flatMap(([state, recovery]) => this.judge.listIgnored(state, recovery));
    return [...new Map(all.map((one) => [one.field, one])).values()];
  }

  /** Builds the report rows for one snapshot: a crash after its write, and after each following side effect. All leave the same data, so they share one recovery. */
  private buildRows(state: CrashState, recovery: Recovery): CrashStep[] {
    const { command, statement, changed, effectsBefore, effectsAfter } = state;
    const { guarantee = "exactly-once", recoverWithinMs } = this.plan;
    const hasNoDeadline = this.job.testbed.fixedClockReason && recoverWithinMs === undefined;
    const isOpen =
      recovery.isUnconfirmed || (hasNoDeadline && (this.recoverer.isPending(state, recovery) || recovery.blocksQueue));
    return Array.from({ length: effectsAfter.length - effectsBefore.length + 1 }, (_, newEffects): CrashStep => {
      const earlier = effectsAfter.slice(0, effectsBefore.length + newEffects);
      const step = {
        ...(newEffects === 0
          ? { after: command, statement, changed }
          : { after: `the effect "${earlier.at(-1)!.identity}"`, changed: [] }),
        backAfterMs: recovery.backAfterMs,
        ...this.findOutcome(
          { ...state, effectsBefore: earlier },
          recovery,
          recovery.isLate === true && newEffects === 0,
        ),
      };
      const mayChange = step.outcome !== "repeated" && (step.outcome !== "safe" || guarantee !== "at-least-once");
      if (isOpen && mayChange) return { ...step, outcome: "unknown" };
      return ALLOWED_FAILURES_BY_GUARANTEE[guarantee].includes(step.outcome) ? { ...step, excuse: "guarantee" } : step;
    });
  }

  private findOutcome(state: CrashState, recovery: Recovery, isLate: boolean): Omit<CrashStep, "after" | "changed"> {
    const { recording } = this.job;
    const { snapshots, blocksQueue, redeliveryCommands, waitedMs } = recovery;
    const last = snapshots.at(-1)!;
    const { missing, repeated } = this.judge.compare(state, recovery);
    if (blocksQueue)
      return { outcome: "blocks the queue", storedIn: listCrashLeftovers(recording, state.snapshot, last) };
    // If the job both omitted one write and repeated another, report whichever of the two the user's delivery guarantee forbids.
    if (missing.length > 0 && (repeated.length === 0 || this.plan.guarantee !== "at-most-once")) {
      const outcome = state.effectsBefore.length + last.effects.length > 0 ? "half-done" : "lost";
      return { outcome, ...describeDifferences(missing), storedIn: listJobHolders(recording, last), waitedMs };
    }
    if (isLate) return { outcome: "late" };
    return repeated.length > 0
      ? { outcome: "repeated", ...describeDifferences(repeated), redeliveryCommands }
      : { outcome: "safe" };
  }
}

const describeDifferences = (all: readonly Difference[]): Pick<CrashStep, "affected" | "differences"> => ({
  affected: [...new Set(all.map(({ subject }) => subject))],
  differences: all.flatMap(({ data }) => data ?? []),
});
