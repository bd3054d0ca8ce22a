// The sequential baseline repeats a schedule's actions one at a time, with correct clocks, no faults, and a full sync
// after each action.
import { Random } from "../../core/random-stream.ts";
import { World } from "../world/world.ts";
import { passTime } from "./absence.ts";
import { ABORT_SCHEDULE_ERROR } from "./devices.ts";
import { ScheduleExecution } from "./execution.ts";
import { syncUntilIdle, syncUntilViewsAgree } from "./full-sync.ts";
import type { ActionRecord } from "./history.ts";
import { runWithReplicas } from "./run-schedule.ts";
import type { RecordedChoice } from "./steps.ts";
import type { ReplicaVirtualTime } from "./time.ts";

/**
 * An action to repeat. With `times`, its replica runs it that often before the next sync. `picks` replaces its random
 * arguments.
 */
export type BaselineAction = ActionRecord & { times?: number; picks?: RecordedChoice[] };

/** Lets the replica of the last action make all actions. */
export function moveToOneReplica(records: readonly ActionRecord[]): BaselineAction[] {
  const { device, step } = records.at(-1)!;
  return records.map((act) => ({ ...act, device, step: { ...act.step, region: step.region } }));
}

export interface BaselineRun {
  /** The view on which all replicas agree after the last action. */
  view: unknown;
  /**
   * One entry per action, with the view that all replicas had before it. `act` is undefined if the action was skipped
   * for lack of an item to act on.
   */
  turns: { viewBefore: unknown; act: ActionRecord | undefined }[];
}

/**
 * The settings that differ between reruns of the same actions. Fields that then differ too are random ids or
 * timestamps, and are not compared.
 */
interface RerunTiming {
  startOffsetMs: number;
  /**
   * If true, the run lets as little time pass as possible, so that data with a TTL does not expire. Clocks then advance
   * only between actions.
   */
  minimisesElapsedTime: boolean;
  /** How far the wall clocks advance after the action with this index. */
  gapMs(turn: number): number;
  /**
   * How long a replica was offline in the original schedule. Gaps at least this long also fire timers, so that cleanup
   * jobs expire the same data.
   */
  absenceMs: number;
}

/** Shifting the start time by this offset changes every date field, from the year to the millisecond. */
const CLOCK_START_OFFSET_MS = ((400 * 24 + 13) * 3_600 + 17 * 60 + 23) * 1_000 + 457;
const SHORT_ACTION_GAP_MS = 10;
/**
 * Some reruns wait at least this long between actions, to reveal fields that depend on elapsed time, such as an age in
 * seconds.
 */
const LONG_ACTION_GAP_MS = 1_000;
/**
 * The number of reruns needed to find all fields that vary between runs, such as timestamps and random ids. The chance
 * that two random ids sort the same way in 24 runs is 1 in 8 million.
 */
const BASELINE_RUNS_NEEDED = { plain: 2, withTime: 6, withRandom: 24 };

/**
 * The runs that compute expected results use their own simulation state (`World`), so that they do not inflate the
 * reported coverage.
 */
const baselineSimulationCache = new WeakMap<World, World>();

/**
 * Computes the expected results of a list of actions, by running them sequentially without faults. Callers add runs
 * only while a mismatch remains unexplained.
 */
export class SequentialBaseline {
  readonly runs: BaselineRun[] = [];
  private readonly execution: ScheduleExecution;
  private readonly records: readonly ActionRecord[];
  private runsNeeded = BASELINE_RUNS_NEEDED.plain;

  constructor(execution: ScheduleExecution, records: readonly ActionRecord[]) {
    this.execution = execution;
    this.records = records;
  }

  get views(): unknown[] {
    return this.runs.map(({ view }) => view);
  }

  /** Whether the actions have been rerun often enough to know which fields vary by themselves, such as timestamps. */
  get isComplete(): boolean {
    return this.runs.length >= this.runsNeeded;
  }

  /**
   * Runs the actions sequentially once more. Returns false if that run failed or never became idle; the main search
   * reports such failures.
   */
  async addRun(): Promise<boolean> {
    const outcome = await runControl(this.execution, this.records, this.runs.length, this.vary(this.runs.length));
    if (outcome === undefined) return false;
    const { run, time } = outcome;
    const needed = time.hadRandom
      ? BASELINE_RUNS_NEEDED.withRandom
      : time.hadClockReads || time.hadTimers
        ? BASELINE_RUNS_NEEDED.withTime
        : 0;
    this.runsNeeded = Math.max(this.runsNeeded, needed);
    this.runs.push(run);
    return true;
  }

  /**
   * Chooses the delays between actions for one rerun. Rerun 0 uses short delays, rerun 1 uses delays longer than the
   * original schedule's clock skew, and rerun 2 copies the original delays. Later reruns mix short and long ones.
   */
  private vary(number: number): RerunTiming {
    const { records, execution } = this;
    const longMs = LONG_ACTION_GAP_MS + 2 * execution.clockSpanMs;
    const random = new Random().seed(number, 0);
    const { absenceMs } = execution;
    const endMs = absenceMs > 0 ? execution.devices.all[0]!.process.wallMs() : 0;
    const gaps: RerunTiming["gapMs"][] = [
      () => SHORT_ACTION_GAP_MS,
      () => longMs,
      (turn) => Math.max(SHORT_ACTION_GAP_MS, (records[turn + 1]?.wallMs ?? endMs) - records[turn]!.wallMs),
    ];
    return {
      startOffsetMs: number === 2 ? 0 : CLOCK_START_OFFSET_MS * (number % 7),
      absenceMs,
      minimisesElapsedTime: number !== 1,
      gapMs: gaps[number] ?? (() => (random.below(2) === 0 ? SHORT_ACTION_GAP_MS : longMs)),
    };
  }
}

/** Runs actions sequentially once, with almost no time between them. Only the random numbers differ between trials. */
export async function runBriefly(
  original: ScheduleExecution,
  actions: readonly BaselineAction[],
  trial: number,
): Promise<BaselineRun | undefined> {
  const timing = { startOffsetMs: 0, minimisesElapsedTime: true, gapMs: () => SHORT_ACTION_GAP_MS, absenceMs: 0 };
  return (await runControl(original, actions, trial, timing))?.run;
}

/** Returns undefined if the run failed or never became idle. */
async function runControl(
  original: ScheduleExecution,
  actions: readonly BaselineAction[],
  rerun: number,
  timing: RerunTiming,
): Promise<{ run: BaselineRun; time: ReplicaVirtualTime } | undefined> {
  const execution = beginControlRun(original, rerun, timing.startOffsetMs);
  const { time } = execution.devices;
  execution.hadPunctualDay = original.hadPunctualDay;
  time.stopsWallClocks = timing.minimisesElapsedTime;
  let run: BaselineRun | undefined;
  await runWithReplicas(execution, async () => {
    run = await runSequentially(execution, actions, timing);
  });
  return run === undefined || execution.world.failure ? undefined : { run, time };
}

/**
 * Creates an unchecked rerun that supplies reference results for `original`. Rerun 0 uses the same random numbers, and
 * later reruns use different ones.
 */
export function beginControlRun(original: ScheduleExecution, rerun: number, startOffsetMs: number): ScheduleExecution {
  const { world } = original;
  const baseline = getBaselineWorld(world);
  // Give each rerun its own random seed. The rerun's number goes into bits 26 and up, because the replica's index and
  // restart count are later added to the lower bits.
  const randomSeed = world.randomSeed + 2 ** 26 * rerun;
  const startMs = world.startMs + startOffsetMs;
  baseline.begin({ pool: baseline.poolNumber(0), finishBits: world.finishBits, randomSeed, startMs }, 0, false);
  const execution = new ScheduleExecution(baseline, undefined, "baseline");
  execution.deadline = original.deadline;
  return execution;
}

function getBaselineWorld(world: World): World {
  const { adapter, regions, heartbeat } = world;
  const baseline =
    baselineSimulationCache.get(world) ?? new World(adapter, { regions: regions.length, maxEvents: 1, heartbeat });
  baselineSimulationCache.set(world, baseline);
  return baseline;
}

async function runSequentially(
  execution: ScheduleExecution,
  records: readonly BaselineAction[],
  { minimisesElapsedTime, gapMs, absenceMs }: RerunTiming,
): Promise<BaselineRun> {
  const { devices, history } = execution;
  const turns: BaselineRun["turns"] = [];
  const readView = () => devices.replicas[0]!.view;
  const assertIdle = (isIdle: boolean) => {
    if (!isIdle) throw ABORT_SCHEDULE_ERROR;
  };
  // Sync first if the original schedule did, because an application may reject actions until its first sync.
  const { profile, transfer } = devices.application;
  const hadSynced = (records[0]?.hadReceived || records[0]?.beganFullySynced) && !transfer;
  if (profile?.initialData || hadSynced) assertIdle(await syncUntilIdle(execution));
  execution.moveClocks(SHORT_ACTION_GAP_MS);
  for (const [turn, { step, choices, device, times = 1, picks = choices.made }] of records.entries()) {
    const viewBefore = readView();
    // The step seeds the action's random numbers, so rerun 0 creates the same ids as the original schedule.
    devices.time.stepId = step.id;
    for (let left = times; left > 0; left--) await execution.act({ ...step, picks, beside: undefined }, choices);
    assertIdle(
      minimisesElapsedTime
        ? await syncUntilViewsAgree(execution, devices.all[device.index]!, viewBefore)
        : await syncUntilIdle(execution),
    );
    const gap = gapMs(turn);
    const firesTimers = absenceMs > 0 && gap >= absenceMs;
    if (firesTimers) await passTimeWithRunningClocks(execution, gap);
    else execution.moveClocks(gap);
    // The clock jump may have expired data. Read the views and sync again, because applications remove expired data
    // only then.
    if (firesTimers || (gap > SHORT_ACTION_GAP_MS && devices.time.hadClockReads)) {
      await execution.readViews();
      assertIdle(await syncUntilViewsAgree(execution));
    }
    turns.push({ viewBefore, act: history.records.find((act) => act.step.id === step.id) });
  }
  return { view: readView(), turns };
}

/** Like `passTime`, but also advances the wall clocks in a run that normally freezes them. */
async function passTimeWithRunningClocks(execution: ScheduleExecution, ms: number): Promise<void> {
  const { time } = execution.devices;
  if (!time.stopsWallClocks) return await passTime(execution, ms);
  // A running wall clock includes the elapsed virtual time, and a frozen one does not. Offset the clocks when
  // switching, so that they do not jump.
  execution.moveClocks(-time.nowMs);
  time.stopsWallClocks = false;
  await passTime(execution, ms);
  time.stopsWallClocks = true;
  execution.moveClocks(time.nowMs);
}
