// Schedules the rounds of a run, each of which tests faults on fresh workers. Rounds run in parallel, and are rerun
// alone if that may have affected them.
import { HarnessError } from "../../core/errors.ts";
import type { RoundVerdict } from "./judge-round.ts";
import type { RoundSpec } from "./real-testbed.ts";

export interface PlannedRound {
  /**
   * The number of this fault test, from 2, because 1 is the fault-free run. A test that is rerun in isolation keeps its
   * number.
   */
  round: number;
  step: RoundSpec;
  /** The attempt number, from 1. A fault test is retried if its fault did not interrupt a running job. */
  tries: number;
  /** A parallel round with both an observed failure and missing work, which this round repeats alone. */
  confirms?: number;
}

export type RoundOutcome = Pick<
  RoundVerdict,
  "newViolations" | "showsSharing" | "dependsOnLoad" | "hasMissingWork" | "isLockedOut"
> & {
  again: RoundSpec | undefined;
};

export interface RoundQueueOptions {
  /**
   * Runs one fault test on a free set of servers, and returns its verdict. Calls `onStarted` when the workers are
   * ready.
   */
  play(planned: PlannedRound, signal: AbortSignal, onStarted: () => void): Promise<RoundOutcome>;
  discard(round: number): void;
  /** The `--bail` option: stop at the first violation, and abort any fault tests that are still running in parallel. */
  bail: boolean;
  /** Whether the run has taken so long that the remaining faults should be skipped once a violation is found. */
  isOverdue(): boolean;
  tell(sentence: string): void;
  signal: AbortSignal;
}

/** The maximum number of attempts to make a fault interrupt a running job. */
const MAX_FAULT_ATTEMPTS = 3;

export class RoundQueue {
  waiting: PlannedRound[];
  violations = 0;
  /** The names of the fault tests that failed when run in parallel with others, but passed when rerun alone. */
  readonly unconfirmed: string[] = [];
  private readonly suspects = new Set<RoundSpec>();
  /**
   * The name of a fault test whose failure suggests that parallel copies of the program interfere with each other, if
   * any.
   */
  disturbed: string | undefined;
  private readonly options: RoundQueueOptions;
  private lastRound = 1;
  /** The fault tests to rerun one at a time, after all parallel tests have finished. */
  private alone: PlannedRound[] = [];

  constructor(steps: readonly RoundSpec[], options: RoundQueueOptions) {
    this.options = options;
    this.waiting = steps.map((step) => ({ round: ++this.lastRound, step, tries: 1 }));
  }

  /** Runs all fault tests, up to `lanes` in parallel. Any that remain in `waiting` afterwards were skipped. */
  async playAll(lanes: number): Promise<void> {
    const { play, signal } = this.options;
    if (lanes > 1) await this.playInParallel(lanes);
    while (this.mayBegin()) {
      const planned = this.waiting.shift()!;
      this.waiting.unshift(...this.keep(planned, await play(planned, signal, () => {})));
    }
  }

  private mayBegin(): boolean {
    const { signal, bail, isOverdue } = this.options;
    return this.waiting.length > 0 && !signal.aborted && !(this.violations > 0 && (bail || isOverdue()));
  }

  /**
   * Adds a finished fault test's violations to the total. Returns a retry of the test if its fault did not interrupt a
   * job.
   */
  private keep({ step, tries, confirms }: PlannedRound, { newViolations, again }: RoundOutcome): PlannedRound[] {
    // The parallel round stays if this one passes, because its observed failure is a fact.
    if (confirms === undefined) this.violations += newViolations;
    else if (newViolations > 0) this.options.discard(confirms);
    if (this.suspects.has(step) && newViolations === 0) this.unconfirmed.push(step.name);
    if (again === undefined || tries === MAX_FAULT_ATTEMPTS) return [];
    this.options.tell("Some faults did not hit a running job, and will be retried.");
    return [{ round: ++this.lastRound, step: again, tries: tries + 1 }];
  }

  private async playInParallel(lanes: number): Promise<void> {
    const all = [...this.waiting];
    const running = new Set<Promise<void>>();
    const ending = new AbortController();
    const errors: unknown[] = [];
    const mayBegin = () => this.mayBegin() && this.disturbed === undefined && !ending.signal.aborted;
    while (running.size > 0 || mayBegin()) {
      if (running.size === lanes || !mayBegin()) {
        await Promise.race(running);
        continue;
      }
      // Start only one test's workers at a time, because worker start-up takes most of a test's CPU time.
      await new Promise<void>((onStarted) => {
        const playing = this.playInLane(this.waiting.shift()!, ending, onStarted)
          .catch((error: unknown) => {
            errors.push(error);
            ending.abort();
          })
          .finally(() => {
            running.delete(playing);
            onStarted();
          });
        running.add(playing);
      });
    }
    if (errors.length > 0) throw errors[0];
    this.waiting.unshift(...this.alone.sort((a, b) => a.round - b.round));
    if (this.disturbed === undefined || this.options.signal.aborted) return;

    // Discard the results of all parallel tests, even those that passed, because state that they shared can also hide a
    // bug.
    this.options.tell(explainSequentialRerun(this.disturbed));
    for (let round = 2; round <= this.lastRound; round++) this.options.discard(round);
    this.waiting = all;
    this.violations = 0;
  }

  private async playInLane(planned: PlannedRound, ending: AbortController, onStarted: () => void): Promise<void> {
    const { play, discard, tell, bail, isOverdue, signal } = this.options;
    const { name } = planned.step;
    // Treat a usage error as interference between parallel tests. If the error is genuine, it recurs when the test is
    // rerun alone.
    const outcome = await play(planned, AbortSignal.any([signal, ending.signal]), onStarted).catch((error: unknown) =>
      error instanceof HarnessError ? undefined : Promise.reject(error),
    );
    if (signal.aborted) return;
    if (!outcome || outcome.showsSharing) {
      this.disturbed ??= name;
    } else if (ending.signal.aborted || outcome.dependsOnLoad) {
      if (!ending.signal.aborted)
        tell(`Parallel trials may have affected ${name}, so it will run again alone to confirm its result.`);
      discard(planned.round);
      this.alone.push(planned);
      if (outcome.newViolations > 0) this.suspects.add(planned.step);
    } else {
      for (const next of this.keep(planned, outcome))
        (next.tries < MAX_FAULT_ATTEMPTS ? this.waiting : this.alone).unshift(next);
      if (outcome.hasMissingWork && !bail) {
        this.alone.push({ ...planned, round: ++this.lastRound, confirms: planned.round });
        this.suspects.add(planned.step);
      }
      // The rounds that are still running probably wait for the same lock.
      const stopsOthers = bail || (outcome.isLockedOut && isOverdue());
      if (stopsOthers && this.violations > 0 && this.disturbed === undefined) ending.abort();
    }
  }
}

export const explainSequentialRerun = (name: string): string =>
  `While other trials were running, ${name} failed in a way that its fault does not explain. Parallel copies of the program may share state or overload this machine, so all trials will run again, one at a time.`;
