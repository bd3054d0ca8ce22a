// Half-done work is a finding only if the service does not repair it in time. That wait is real, so it comes last, and schedules share it if they can.

import { groupBy } from "../../core/collections.ts";
import { RECOVERY_MS } from "../play/testbed.ts";
import { readAccess } from "./access.ts";
import { nameActions } from "./coverage.ts";
import type { JudgedRun } from "./judge-run.ts";
import { FlakyRunError } from "./profiler.ts";
import type { Run, ScenarioRunner } from "./runner.ts";
import type { SearchTask } from "./schedules.ts";

/** Added to a measured wait, because timers fire late on a busy machine. */
const MARGIN_MS = 250;

export class RepairWaits {
  /** The time that the service gets for a repair. */
  readonly fullMs: number;
  /** For some schedules, the time after which the service is known to attempt no repair. */
  readonly shortenedMs = new Map<SearchTask, number>();
  private readonly runner: ScenarioRunner;
  private postponed: { task: SearchTask; canShare: boolean }[] = [];

  constructor(runner: ScenarioRunner) {
    this.runner = runner;
    this.fullMs = runner.subject.recoverWithinMs ?? RECOVERY_MS;
  }

  get tasks(): SearchTask[] {
    return this.postponed.map(({ task }) => task);
  }

  postpone(task: SearchTask, judged: JudgedRun): void {
    this.postponed.push({ task, canShare: needsTimerForRepair(task, judged) && !hasEndedProcess(judged.run) });
  }

  /** Shortens the waits of the postponed schedules where possible, and hands the schedules back to be played again. */
  async release(): Promise<SearchTask[]> {
    const { tasks } = this;
    const sharing = this.postponed.filter(({ canShare }) => canShare).map(({ task }) => task);
    this.postponed = [];
    // One schedule per action is enough, because its finding makes the action's other schedules redundant.
    const batch = [...groupBy(sharing, nameActions).values()].flatMap((same) => same.slice(0, 1));
    try {
      if (batch.length > 1) await this.waitOnce(batch);
    } catch (error) {
      if (!(error instanceof FlakyRunError)) throw error;
    }
    return [...new Set([...batch, ...tasks])];
  }

  /**
   * Plays the schedules back to back, and then waits once. If the service sends no command during that wait, none of the schedules has left a
   * timer that repairs anything. Each then needs to wait only for as long as the rest of the batch took, in which a repair would have gone unseen.
   */
  private async waitOnce(batch: readonly SearchTask[]): Promise<void> {
    const { warm } = this.runner;
    const generation = warm?.generation;
    const endsMs = new Map<SearchTask, number>();
    for (const task of batch) {
      const run = await task.profiler.play(task);
      if (hasEndedProcess(run) || warm?.generation !== generation) return;
      if (run.struck.length === task.faults.length) endsMs.set(task, performance.now());
    }
    const silentFromMs = performance.now();
    if (!(await warm?.staysSilent(this.fullMs))) return;
    for (const [task, endMs] of endsMs)
      this.shortenedMs.set(task, Math.min(this.fullMs, silentFromMs - endMs + MARGIN_MS));
  }
}

/** A process that ends loses the timers that earlier schedules have set. */
const hasEndedProcess = ({ outcome, crashes, struck }: Run): boolean =>
  !outcome || crashes.length > 0 || struck.some(({ name }) => name === "worker-kill");

/**
 * Whether only a timer in the service can start a repair. Polls, jobs, expiring keys and expiring locks depend on stored data, which the next
 * schedule resets.
 */
function needsTimerForRepair({ profiler }: SearchTask, { run, ruling }: JudgedRun): boolean {
  return (
    ruling?.grade !== "blocked" &&
    profiler.backgroundKinds.size === 0 &&
    !run.commands.some((command) => command.words && readAccess(command, profiler.idle.catalog).isWrite)
  );
}
