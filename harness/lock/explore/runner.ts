import { withCpuMs } from "../../search/pool.ts";
import { hasFixedLockKey } from "../call/call.ts";
import { contrastWithPassingRun } from "./contrast.ts";
import { measureLockCallCosts } from "./costs.ts";
import { diagnoseByRerunning } from "./cures.ts";
import { LockCallSiteRecorder } from "./lock-calls.ts";
import { type LongUseFindings, type LongUseOptions, testLongUse } from "./long-use.ts";
import { type ObservedLockBehavior, observeLock, type ScheduleOutcome, summarizeScheduleRun } from "./observe.ts";
import {
  createLockCopyLoader,
  createSchedulePlayer,
  type LoadLockCopies,
  type LockUnderSearch,
  type SchedulePlayer,
} from "./play.ts";
import { LONG_JOB_SCHEDULE, type Schedule } from "./schedule.ts";
import { findUncontendedFailure, UNCONTENDED_SCHEDULE } from "./unsimulated.ts";

export interface ScheduleRun {
  /** Undefined if the schedule could not run because its faults conflict. */
  outcome: ScheduleOutcome | undefined;
  /** The CPU time spent running the schedule. */
  cpuMs: number;
}

/** The functions of a process that runs schedules for a search. */
export class ScheduleRunner {
  private loaded: { subject: LockUnderSearch; play: SchedulePlayer; loadCopies: LoadLockCopies } | undefined;

  /**
   * Loads a fresh copy of the lock's module for each simulated worker.
   * @param defect the kind of finding that a generated regression test looks for
   */
  async load(subject: LockUnderSearch, defect?: string): Promise<void> {
    const loadCopies = createLockCopyLoader(subject);
    this.loaded = { subject, play: createSchedulePlayer(subject, defect, loadCopies), loadCopies };
    await this.loaded.play({ ...LONG_JOB_SCHEDULE, jobs: [] });
  }

  /**
   * Runs an uncontended acquire and release twice, because state that outlives a schedule breaks only the next one.
   * Returns the failure, if any.
   */
  async tryPlainUse(): Promise<string | undefined> {
    const once = async () => findUncontendedFailure((await this.loaded!.play(UNCONTENDED_SCHEDULE))!.round);
    return (await once()) ?? (await once());
  }

  measureCosts(): ReturnType<typeof measureLockCallCosts> {
    return measureLockCallCosts(this.loaded!.play);
  }

  async testLongUse({ testsLeaks, ...use }: LongUseOptions): Promise<LongUseFindings> {
    const { subject, loadCopies } = this.loaded!;
    const { module, capabilities } = subject.lock;
    const copies = await loadCopies(false);
    const load = (worker: number) => copies[worker - 1]!();
    const { options } = module;
    return await testLongUse(
      { ...use, load, options, nodes: capabilities.nodes, hasFixedKey: hasFixedLockKey(options) },
      testsLeaks,
    );
  }

  observe(): Promise<ObservedLockBehavior> {
    return observeLock(this.loaded!.subject.lock, this.loaded!.play);
  }

  /**
   * Runs one schedule, and measures its CPU time.
   * @param explains true to record each command's source line, and to rerun the schedule with changes. Both are slow
   */
  run(schedule: Schedule, explains = false): Promise<ScheduleRun> {
    return withCpuMs(async () => {
      const { play } = this.loaded!;
      const calls = explains ? new LockCallSiteRecorder() : undefined;
      const played = await play(schedule, calls ? { calls } : {});
      if (!played || !calls) return { outcome: played && summarizeScheduleRun(played) };
      const outcome = summarizeScheduleRun(await diagnoseByRerunning(schedule, played, play));
      return { outcome: { ...outcome, contrast: await contrastWithPassingRun({ schedule, played, calls }, play) } };
    });
  }
}
