import { type Observed, type Outcome, observe, outcomeOf } from "./observe.ts";
import { createPlayer, type Player, type Subject } from "./play.ts";
import { LONG_JOB, type Schedule } from "./schedule.ts";

export interface Ran {
  /** Undefined: there can be no such schedule, since its faults get in each other's way. */
  outcome: Outcome | undefined;
  /** The processor time that it took. */
  cpuMs: number;
}

/** The functions of a process that runs schedules for a search. Calls wait for each other, because a process has one virtual time. */
export class ScheduleRunner {
  private loaded: { subject: Subject; play: Player } | undefined;
  private last: Promise<unknown> = Promise.resolve();

  /** Loads fresh copies of the lock. @param defect the tag that an emitted test names */
  load(subject: Subject, defect?: string): Promise<void> {
    return this.inTurn(async () => {
      this.loaded = { subject, play: createPlayer(subject, defect) };
      await this.loaded.play({ ...LONG_JOB, jobs: [] });
    });
  }

  observe(): Promise<Observed> {
    return this.inTurn(() => observe(this.loaded!.subject.lock, this.loaded!.play));
  }

  run(schedule: Schedule): Promise<Ran> {
    return this.inTurn(async () => {
      const before = process.cpuUsage();
      const judged = await this.loaded!.play(schedule);
      const outcome = judged && outcomeOf(judged);
      const { user, system } = process.cpuUsage(before);
      return { outcome, cpuMs: (user + system) / 1_000 };
    });
  }

  private inTurn<Value>(act: () => Promise<Value>): Promise<Value> {
    const turn = this.last.then(act);
    this.last = turn.catch(() => {});
    return turn;
  }
}
