import { withCpuMs } from "../../search/pool.ts";
import { measureCosts } from "./costs.ts";
import { withTestedCauses } from "./cures.ts";
import { LockCalls } from "./lock-calls.ts";
import { type Observed, type Outcome, observe, outcomeOf } from "./observe.ts";
import { createPlayer, type Player, type Subject } from "./play.ts";
import { LONG_JOB, type Schedule } from "./schedule.ts";
import { findPlainFailure, PLAIN_USE } from "./unsimulated.ts";

export interface Ran {
  /** Undefined if the schedule could not run because its faults conflict. */
  outcome: Outcome | undefined;
  /** The CPU time spent running the schedule. */
  cpuMs: number;
}

/** The functions of a process that runs schedules for a search. */
export class ScheduleRunner {
  private loaded: { subject: Subject; play: Player } | undefined;

  /** Loads fresh copies of the lock. @param defect the tag that an emitted test names */
  async load(subject: Subject, defect?: string): Promise<void> {
    this.loaded = { subject, play: createPlayer(subject, defect) };
    await this.loaded.play({ ...LONG_JOB, jobs: [] });
  }

  /**
   * Runs an uncontended acquire and release twice, because state that outlives a schedule breaks only the next one. Returns the
   * failure, if any.
   */
  async tryPlainUse(): Promise<string | undefined> {
    const once = async () => findPlainFailure((await this.loaded!.play(PLAIN_USE))!.round);
    return (await once()) ?? (await once());
  }

  measureCosts(): ReturnType<typeof measureCosts> {
    return measureCosts(this.loaded!.play);
  }

  observe(): Promise<Observed> {
    return observe(this.loaded!.subject.lock, this.loaded!.play);
  }

  /** @param explains true: the commands get their lines of code, and experiments look for the causes. Both are slow */
  run(schedule: Schedule, explains = false): Promise<Ran> {
    return withCpuMs(async () => {
      const { play } = this.loaded!;
      const played = await play(schedule, explains ? { calls: new LockCalls() } : {});
      return { outcome: played && outcomeOf(explains ? await withTestedCauses(schedule, played, play) : played) };
    });
  }
}
