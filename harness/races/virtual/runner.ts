// Runs a scenario's schedules in virtual time, on a pool of simulation processes.

import { availableParallelism } from "node:os";
import { NO_BUSY_LOOP } from "../../contracts/command-fault.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { ScheduleRunRequest } from "../../search/observed.ts";
import { NO_CRASH_PROPERTY } from "../../search/properties.ts";
import type { EventBudget, FaultSchedule } from "../../search/strategy.ts";
import type { Outcome } from "../../service/data/outcome.ts";
import { DEFAULT_RECOVERY_TIMEOUT_MS, type TestRunSettings } from "../../service/scenario/testbed.ts";
import { PAUSE, type ScenarioTrial, type Schedule, serializeTrial } from "../../service/scenario/trial.ts";
import type { SimulationProcess } from "../../simulation/explore/virtual-process.ts";
import type { VirtualRun } from "../../simulation/virtual/runner.ts";
import type { Run, ScenarioRunner, ScenariosUnderTest, ScheduleRunOptions } from "../search/runner.ts";

export interface SimulatedRunSettings extends TestRunSettings {
  variant?: number | undefined;
  /**
   * Whether this run must install the triggers that log row changes. `replay --real` needs that, because its PostgreSQL
   * starts without them.
   */
  beginsJournal?: boolean | undefined;
}

export interface VirtualRunnerOptions {
  subject: ScenariosUnderTest;
  seed: number;
  first: SimulationProcess;
  start(): SimulationProcess;
  cores?: number | undefined;
  budget?: EventBudget | undefined;
  order?: Omit<ScheduleRunRequest, "schedule">;
  /** Reruns a failing test case to record its timeline for the report. By default, a new process is used. */
  show?(order: ScheduleRunRequest): Promise<VirtualRun>;
}

/**
 * The simulated start times of repeated sequential runs. They differ in every date field, to reveal stored timestamps,
 * and no run crosses midnight.
 */
const BASELINE_START_TIMES_MS = ["2026-01-01T00:00:00Z", "2026-02-03T04:05:06.789Z", "2026-03-11T13:27:41.321Z"].map(
  Date.parse,
);
/**
 * A search uses more CPU cores only after it has run this long, because each extra process must first load the service
 * and start a PostgreSQL.
 */
const PARALLELIZE_AFTER_MS = 4_000;

export class VirtualRunner implements ScenarioRunner {
  /**
   * The number of test cases in flight. This is independent of the core count, so that every machine runs the same test
   * cases.
   */
  readonly concurrency = 8;
  readonly subject: ScenariosUnderTest;
  readonly leftOut: readonly string[];
  spentMs = 0;
  private readonly options: VirtualRunnerOptions;
  private readonly pool: { process: SimulationProcess; waiting: number }[];
  private fresh: SimulationProcess | undefined;

  constructor(options: VirtualRunnerOptions) {
    const { subject, first } = options;
    this.options = options;
    this.subject = subject;
    this.leftOut = [
      `background work more than ${formatMilliseconds(subject.recoverWithinMs ?? DEFAULT_RECOVERY_TIMEOUT_MS)} after its request`,
    ];
    this.pool = [{ process: first, waiting: 0 }];
  }

  async play(
    { trial, faults, variant }: Schedule,
    hints: TestRunSettings,
    { isForReport }: ScheduleRunOptions = {},
  ): Promise<Run> {
    const { seed, budget, show = this.showInFreshProcess } = this.options;
    const stored: FaultSchedule = {
      ...(variant === undefined ? { seed } : { seed: variant + 1, startMs: BASELINE_START_TIMES_MS[variant] }),
      trial: serializeTrial(trial),
      faults: [...faults],
    };
    const order: ScheduleRunRequest = {
      ...this.options.order,
      schedule: { ...stored, budget },
      hints: { ...hints, variant } satisfies SimulatedRunSettings,
      keeps: ["idle", "profiling", "interleaved"].includes(trial.mode) ? "commands" : undefined,
    };
    const run = failCrashInRace(await (isForReport ? show(order) : this.runInPool(order)), trial);
    if (run.violation?.property === NO_BUSY_LOOP) stored.budget = budget;
    if (run.hasWaitedForStart) stored.waitsForStarts = true;
    if (run.hasKeptHttpAlive) stored.keepsHttpAlive = true;
    const outcome = run.violation || run.gap !== undefined ? undefined : (run.outcome as Outcome);
    return { ...run, outcome, spentMs: run.cpuMs, stored: { ...stored, faults: run.struck } };
  }

  private readonly showInFreshProcess = (order: ScheduleRunRequest): Promise<VirtualRun> => {
    this.fresh ??= this.options.start();
    return this.fresh.run({ ...order, isFresh: true, keeps: "timeline", findsPlaces: true, mostCpuMs: undefined });
  };

  private async runInPool(order: ScheduleRunRequest): Promise<VirtualRun> {
    const { pool, options } = this;
    const hasFreeCore = pool.length < (options.cores ?? availableParallelism());
    if (hasFreeCore && this.spentMs >= PARALLELIZE_AFTER_MS && pool.every(({ waiting }) => waiting > 0))
      pool.push({ process: options.start(), waiting: 0 });
    const member = pool.reduce((least, other) => (other.waiting < least.waiting ? other : least));
    member.waiting += 1;
    const run = await member.process.run(order).finally(() => (member.waiting -= 1));
    this.spentMs += run.cpuMs;
    return run;
  }
}

/**
 * A pause only makes two requests interleave, as they can without any fault. A crash after one is therefore a
 * violation.
 */
function failCrashInRace(run: VirtualRun, { actions }: ScenarioTrial): VirtualRun {
  const [crash] = run.crashes;
  if (!crash || run.violation || actions.length < 2 || run.struck.some(({ name }) => name !== PAUSE)) return run;
  const message = `When ${actions.join(" and ")} overlapped, ${crash}`;
  return { ...run, crashes: [], violation: { property: NO_CRASH_PROPERTY, message, atMs: run.endMs } };
}
