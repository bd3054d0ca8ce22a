// A request that a fault left half-done is a bug only if the service does not repair it in time. Waiting for that is
// slow, so such waits run last and are shared.

import { analyzeDataAccess } from "../../service/data/access.ts";
import { DEFAULT_RECOVERY_TIMEOUT_MS } from "../../service/scenario/testbed.ts";
import { formatActionNames } from "./coverage.ts";
import type { JudgedRun } from "./judge-run.ts";
import { FlakyRunError } from "./profiler.ts";
import type { Run, ScenarioRunner } from "./runner.ts";
import type { SearchTask } from "./schedules.ts";

/** Added to a measured wait, because timers fire late on a busy machine. */
const MARGIN_MS = 250;

export class RepairWaitQueue {
  /** How long the service gets to repair the data of a request that a fault left half-done. */
  readonly fullMs: number;
  /**
   * A shorter time to wait for a repair, for those test cases in which the service has been seen to attempt none after
   * that time.
   */
  readonly shortenedMs = new Map<SearchTask, number>();
  private readonly runner: ScenarioRunner;
  private postponed: { task: SearchTask; canShare: boolean }[] = [];

  constructor(runner: ScenarioRunner) {
    this.runner = runner;
    this.fullMs = runner.subject.recoverWithinMs ?? DEFAULT_RECOVERY_TIMEOUT_MS;
  }

  get tasks(): SearchTask[] {
    return this.postponed.map(({ task }) => task);
  }

  postpone(task: SearchTask, judged: JudgedRun): void {
    this.postponed.push({ task, canShare: needsTimerForRepair(task, judged) && !hasEndedProcess(judged.run) });
  }

  /**
   * Returns the test cases that were postponed because they need a long wait for a repair, after shortening those waits
   * where possible.
   */
  async release(): Promise<SearchTask[]> {
    const { tasks } = this;
    const sharing = this.postponed.filter(({ canShare }) => canShare).map(({ task }) => task);
    this.postponed = [];
    // Take only one test case per action, because once it is reported as a bug, the action's other test cases are
    // skipped.
    const batch = [...Map.groupBy(sharing, formatActionNames).values()].flatMap((same) => same.slice(0, 1));
    try {
      if (batch.length > 1) await this.waitOnce(batch);
    } catch (error) {
      if (!(error instanceof FlakyRunError)) throw error;
    }
    return [...new Set([...batch, ...tasks])];
  }

  /**
   * Plays the schedules back to back, and then waits once. If the service sends no command during that wait, none of
   * the schedules has left a timer that repairs anything. Each then needs to wait only for as long as the rest of the
   * batch took, in which a repair would have gone unseen.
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

/**
 * Whether a service process exited during this run. That cancels any repair timers from earlier runs, so those runs
 * cannot share a wait with this one.
 */
const hasEndedProcess = ({ outcome, crashes, struck }: Run): boolean =>
  !outcome || crashes.length > 0 || struck.some(({ name }) => name === "worker-kill");

/**
 * Whether only an in-memory timer could repair this run's data. Polls, jobs and expiring keys depend on stored data,
 * which the next test run resets.
 */
function needsTimerForRepair({ profiler }: SearchTask, { run, ruling }: JudgedRun): boolean {
  return (
    ruling?.grade !== "blocked" &&
    profiler.backgroundKinds.size === 0 &&
    !run.commands.some((command) => command.words && analyzeDataAccess(command, profiler.idle.catalog).isWrite)
  );
}
