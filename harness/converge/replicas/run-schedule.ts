import { HEADER, KIND, STRIDE } from "../schedule/schedule.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import type { World } from "../world/world.ts";
import { performAbsence } from "./absence.ts";
import { performBacklog } from "./backlog.ts";
import { definitionError } from "./definition.ts";
import { ABORT_SCHEDULE_ERROR } from "./devices.ts";
import { ScheduleExecution } from "./execution.ts";
import { checkFinalState, performFullSync, syncAfterRevert } from "./full-sync.ts";
import { StepGenerator } from "./step-generator.ts";
import type { StepLog } from "./step-log.ts";
import { performWrongClock } from "./wrong-clock.ts";

export interface AppRunHooks {
  /** Called before each step of the schedule, with the step's index. */
  before?(event: number): void;
  /** If true, the run ends after its last step, without syncing the replicas and checking that they converge. */
  readonly skipsFinish?: boolean;
  /** `stepLog` collects readable steps for the report. `recorded` collects the steps that had an effect, for replay. */
  readonly stepLog?: StepLog;
  readonly recorded?: RecordedStep[];
  /**
   * The index of a step that is known to hang. The run records that step for the report, and stops without executing
   * it.
   */
  readonly stopsAt?: number;
}

/**
 * Runs a generated or recorded schedule on an application, in a freshly reset World. Any failure is stored in
 * `World.failure`.
 * @param endMs the `performance.now()` time at which to abandon the schedule
 */
export function runAppSchedule(
  world: World,
  source: Int32Array | readonly RecordedStep[],
  hooks: AppRunHooks = {},
  endMs?: number,
): Promise<ScheduleExecution> {
  return runWithReplicas(new ScheduleExecution(world, hooks.stepLog), async (execution) => {
    if (endMs !== undefined) execution.deadline = { atMs: endMs, wasMissed: false };
    const stepGenerator = source instanceof Int32Array ? new StepGenerator(execution, source) : undefined;
    const events = stepGenerator ? (source.length - HEADER) / STRIDE : source.length;
    const enter = (event: number) => {
      world.event = event;
      world.heartbeat[HEARTBEAT.event] = event;
      hooks.before?.(event);
    };
    for (let event = 0; event < events; event++) {
      const isSearchStopped = stepGenerator && !hooks.stepLog && world.heartbeat[HEARTBEAT.stop] === 1;
      if (isSearchStopped) execution.deadline = { atMs: 0, wasMissed: false };
      execution.abortIfOverdue();
      enter(event);
      const step = stepGenerator ? stepGenerator.choose(event) : (source[event] as RecordedStep);
      if (event === hooks.stopsAt) {
        if (step) hooks.recorded?.push(step);
        return;
      }
      // Whether the step did anything, and so must be saved for replay. It starts as true, so that a step that throws
      // is saved too.
      let did = true;
      const syncing = execution.devices.all.filter(({ isSyncing }) => isSyncing);
      try {
        if (step && execution.singleWriter.mustSettleRevertBefore(step)) await syncAfterRevert(execution, step);
        did = step !== undefined && (await performStep(execution, step));
      } finally {
        if (did) execution.trail.push({ step: execution.step!, syncing });
        if (did) hooks.recorded?.push(execution.step!);
      }
      if (!did) world.coverage.skipped++;
      else if (stepGenerator) world.coverage.events[toEventKind(step!, source[HEADER + event * STRIDE] as number)]!++;
      if (world.failure) return;
    }
    if (hooks.skipsFinish) return;
    enter(events);
    await checkFinalState(execution);
  });
}

export function performStep(execution: ScheduleExecution, step: RecordedStep): boolean | Promise<boolean> {
  if (step.event === "rest") return performFullSync(execution, step);
  if (step.event === "backlog") return performBacklog(execution, step);
  if (step.event === "wrong clock") return performWrongClock(execution, step);
  return step.event === "absence" ? performAbsence(execution, step) : execution.perform(step);
}

/**
 * Maps an application's step to the event kind under which the coverage statistics count it. The kind in the random
 * schedule is unreliable for these steps, because the generator may have substituted them for another.
 */
const EVENT_KIND_BY_STEP: Readonly<Record<string, number>> = {
  action: KIND.operation,
  backlog: KIND.operation,
  absence: KIND.cut,
  rest: KIND.send,
  sync: KIND.send,
  arrive: KIND.deliver,
  clock: KIND.clock,
  "wrong clock": KIND.clock,
  drop: KIND.lose,
  cut: KIND.cut,
  heal: KIND.heal,
  restart: KIND.restart,
};

const toEventKind = ({ event }: RecordedStep, drawn: number): number => EVENT_KIND_BY_STEP[event] ?? drawn;

/** Starts the replicas, runs `play` in their virtual time until the first failure, and closes them. */
export function runWithReplicas(
  execution: ScheduleExecution,
  play: (execution: ScheduleExecution) => Promise<void>,
): Promise<ScheduleExecution> {
  const { devices } = execution;
  return devices.time.drive(async () => {
    try {
      await execution.begin().catch((error: unknown) => explainResourceLeak(execution, error));
      await play(execution);
    } catch (error) {
      if (error !== ABORT_SCHEDULE_ERROR) throw error;
    } finally {
      for (const device of devices.all.toReversed()) await devices.shutDown(device);
    }
    return execution;
  });
}

/**
 * Suggests adding `close` if the user's `create` worked at first but throws now, because earlier replicas have probably
 * leaked something, such as open databases.
 */
function explainResourceLeak(
  { world: { failure }, devices: { application, thrown } }: ScheduleExecution,
  error: unknown,
): never {
  if (!failure || thrown?.call?.name !== "create" || !application.profile || application.definition.close) throw error;
  const problem = `create() worked at first, and fails now. Add \`close\`, which releases a replica's resources. ${failure.actual.replaceAll(/\s+/g, " ").slice(0, 300)}`;
  throw definitionError(application.path, "create", problem, failure.place);
}
