/** Runs one schedule, usually in another process. It must queue calls that arrive while a schedule is running. */
export type ScheduleExecutor<Schedule, Outcome> = (schedule: Schedule) => Promise<Outcome>;

/** Adds the CPU time that `run` used to its outcome. Search budgets are measured in CPU time. */
export async function withCpuMs<Outcome>(run: () => Promise<Outcome>): Promise<Outcome & { cpuMs: number }> {
  const before = process.cpuUsage();
  const outcome = await run();
  const { user, system } = process.cpuUsage(before);
  return { cpuMs: (user + system) / 1e3, ...outcome };
}

/**
 * A search's budget, as CPU time or as a number of schedules. The systematic schedules that precede the random ones may
 * exceed it.
 */
export type SearchBudget =
  | {
      timeMs: number;
      /**
       * A search that has found no violation continues until it has run this many schedules, however long that takes.
       */
      minSchedules?: number | undefined;
    }
  | { schedules: number };

export interface SearchProgress {
  phase: "searching" | "shrinking" | "measuring margins" | "running sequential baselines" | "confirming";
  /**
   * The number of schedules searched so far. Excludes reruns that minimize a failure or measure how much delay a lock
   * tolerates.
   */
  schedules: number;
  cpuMs: number;
  budget: SearchBudget;
  /** How many more schedules it takes to try each fault at each kind of command, if known. */
  left?: number | undefined;
  /** The estimated wall-clock time until each fault has been tried at each kind of command. */
  remainingMs?: number | undefined;
}

export interface SearchDriver<Schedule, Outcome> {
  /** Returns the next schedule, or undefined if none is available now. A later outcome may produce more schedules. */
  next(): Schedule | undefined;
  /** Receives each outcome, in the order in which the schedules were generated. Returns true to end the search. */
  consume(schedule: Schedule, outcome: Outcome): boolean | Promise<boolean>;
}

/**
 * How many schedules a search generates ahead of their results. It is fixed, so that a seed gives the same search on
 * any number of cores.
 */
export const SCHEDULE_LOOKAHEAD = 48;

interface Task<Schedule, Outcome> {
  schedule: Schedule;
  outcome: Promise<Outcome>;
  settle(outcome: Promise<Outcome>): void;
}

/**
 * Runs a search's schedules in parallel. `next` and `consume` are called in an order that is independent of the
 * runners' number and speed, so an adaptive search gives the same findings on every machine.
 * @param runners each runner is used as soon as it is ready
 * @param concurrency the schedules queued per runner. 2 avoids idle time, but 1 balances a few long schedules better
 * @throws the earliest schedule's error, or a runner's startup error
 */
export async function runParallelWithOrderedResults<Schedule, Outcome>(
  runners: readonly (ScheduleExecutor<Schedule, Outcome> | Promise<ScheduleExecutor<Schedule, Outcome>>)[],
  campaign: SearchDriver<Schedule, Outcome>,
  concurrency = 2,
): Promise<void> {
  const drawn: Task<Schedule, Outcome>[] = [];
  const waiting: Task<Schedule, Outcome>[] = [];
  const free: ScheduleExecutor<Schedule, Outcome>[] = [];
  const dispatch = () => {
    while (waiting.length > 0 && free.length > 0) {
      const [task, runner] = [waiting.shift()!, free.shift()!];
      const release = () => {
        free.push(runner);
        dispatch();
      };
      const outcome = runner(task.schedule);
      outcome.then(release, release);
      task.settle(outcome);
    }
  };
  const join = (runner: ScheduleExecutor<Schedule, Outcome>) => {
    free.push(...new Array(concurrency).fill(runner));
    dispatch();
  };
  let notStarted: Promise<never> | undefined;
  for (const runner of runners) {
    const joined = Promise.resolve(runner).then(join);
    joined.catch(() => {
      notStarted = joined as Promise<never>;
      join(() => joined as Promise<never>);
    });
  }
  try {
    for (;;) {
      while (drawn.length < SCHEDULE_LOOKAHEAD) {
        const schedule = campaign.next();
        if (schedule === undefined) break;
        const task = taskOf<Schedule, Outcome>(schedule);
        drawn.push(task);
        waiting.push(task);
      }
      dispatch();
      const first = drawn.shift();
      if (!first || (await campaign.consume(first.schedule, await (notStarted ?? first.outcome)))) return;
    }
  } finally {
    waiting.length = 0;
  }
}

function taskOf<Schedule, Outcome>(schedule: Schedule): Task<Schedule, Outcome> {
  const { promise: outcome, resolve: settle } = Promise.withResolvers<Outcome>();
  // Avoid an unhandled rejection if the search ends before awaiting this outcome.
  outcome.catch(() => {});
  return { schedule, outcome, settle };
}
