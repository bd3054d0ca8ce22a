// The sequential baseline repeats a schedule's actions one at a time, with correct clocks, no faults, and a full sync after each action.
import { Random } from "../../core/random-stream.ts";
import { World } from "../world/world.ts";
import { SCHEDULE_FAILED } from "./devices.ts";
import { Execution } from "./execution.ts";
import { syncUntilIdle, syncUntilViewsAgree } from "./full-sync.ts";
import type { ActionRecord } from "./history.ts";
import { runWithReplicas } from "./run-schedule.ts";

export interface BaselineRun {
  /** The view on which all replicas agree after the last action. */
  view: unknown;
  /** Each action's record, and the agreed view before it. `act` is undefined if the action was skipped because `pick` got an empty list. */
  turns: { viewBefore: unknown; act: ActionRecord | undefined }[];
}

/** Baseline runs vary their seed and timing, to reveal which parts of a view are random ids or timestamps. */
interface SeedAndTiming {
  seedOffset: number;
  startOffsetMs: number;
  /** If true, timers fire only until the replicas agree, and wall clocks advance only between actions, so that as little data as possible expires. */
  minimisesElapsedTime: boolean;
  /** How far the wall clocks advance after the action with this index. */
  gapMs(turn: number): number;
}

/** Shifting the start time by this offset changes every date field, from the year to the millisecond. */
const START_OFFSET_MS = ((400 * 24 + 13) * 3_600 + 17 * 60 + 23) * 1_000 + 457;
const SHORT_ACTION_GAP_MS = 10;
/** The minimum time between actions in a slow baseline run: long enough to change a view that shows ages in seconds. */
const LONG_ACTION_GAP_MS = 1_000;
/** How many baseline runs reveal all varying parts of a view. The chance that two random ids sort the same way in 24 runs is 1 in 8 million. */
const RUNS_NEEDED = { plain: 2, withTime: 6, withRandom: 24 };

/** Baseline runs use a separate simulation state (`World`), so that they do not add to the search's coverage counts. */
const baselineWorlds = new WeakMap<World, World>();

/** The baseline runs for one list of actions. Callers add runs lazily, while a difference from the tested schedule remains unexplained. */
export class SequentialBaseline {
  readonly runs: BaselineRun[] = [];
  private readonly execution: Execution;
  private readonly records: readonly ActionRecord[];
  private runsNeeded = RUNS_NEEDED.plain;

  constructor(execution: Execution, records: readonly ActionRecord[]) {
    this.execution = execution;
    this.records = records;
  }

  get views(): unknown[] {
    return this.runs.map(({ view }) => view);
  }

  /** Whether there are enough baseline runs to know which parts of the view vary. */
  get isComplete(): boolean {
    return this.runs.length >= this.runsNeeded;
  }

  /** Adds a baseline run. Returns false if that run failed or never became idle; the main search reports such failures. */
  async addRun(): Promise<boolean> {
    const { world } = this.execution;
    const variation = this.vary(this.runs.length);
    const baseline = getBaselineWorld(world);
    const randomSeed = world.randomSeed + variation.seedOffset;
    const startMs = world.startMs + variation.startOffsetMs;
    baseline.begin({ pool: baseline.poolNumber(0), finishBits: world.finishBits, randomSeed, startMs }, 0, false);
    const execution = new Execution(baseline, undefined, "baseline");
    const { time } = execution.devices;
    time.stopsWallClocks = variation.minimisesElapsedTime;
    let run: BaselineRun | undefined;
    await runWithReplicas(execution, async () => {
      run = await runSequentially(execution, this.records, variation);
    });
    if (run === undefined || baseline.failure) return false;
    const needed = time.hadRandom
      ? RUNS_NEEDED.withRandom
      : time.hadClockReads || time.hadTimers
        ? RUNS_NEEDED.withTime
        : 0;
    this.runsNeeded = Math.max(this.runsNeeded, needed);
    this.runs.push(run);
    return true;
  }

  /** Varies the baseline runs: run 0 reuses the schedule's seed, run 1 waits longer than its clock skew, and run 2 reuses its gaps between actions. */
  private vary(number: number): SeedAndTiming {
    const { records, execution } = this;
    const longMs = LONG_ACTION_GAP_MS + 2 * execution.clockSpanMs;
    const random = new Random().seed(number, 0);
    const gaps: SeedAndTiming["gapMs"][] = [
      () => SHORT_ACTION_GAP_MS,
      () => longMs,
      (turn) => Math.max(SHORT_ACTION_GAP_MS, (records[turn + 1]?.wallMs ?? 0) - records[turn]!.wallMs),
    ];
    return {
      // Replica seeds already use the lower bits for the replica's index and restart count, so the offset stays above those.
      seedOffset: 2 ** 26 * number,
      startOffsetMs: number === 2 ? 0 : START_OFFSET_MS * (number % 7),
      minimisesElapsedTime: number !== 1,
      gapMs: gaps[number] ?? (() => (random.below(2) === 0 ? SHORT_ACTION_GAP_MS : longMs)),
    };
  }
}

function getBaselineWorld(world: World): World {
  const { adapter, regions, heartbeat } = world;
  const baseline =
    baselineWorlds.get(world) ?? new World(adapter, { regions: regions.length, maxEvents: 1, heartbeat });
  baselineWorlds.set(world, baseline);
  return baseline;
}

async function runSequentially(
  execution: Execution,
  records: readonly ActionRecord[],
  { minimisesElapsedTime, gapMs }: SeedAndTiming,
): Promise<BaselineRun> {
  const { devices, history } = execution;
  const turns: BaselineRun["turns"] = [];
  const readView = () => devices.replicas[0]!.view;
  const assertIdle = (isIdle: boolean) => {
    if (!isIdle) throw SCHEDULE_FAILED;
  };
  if (devices.application.profile?.initialData) assertIdle(await syncUntilIdle(execution));
  execution.moveClocks(SHORT_ACTION_GAP_MS);
  for (const [turn, { step, choices, device }] of records.entries()) {
    const viewBefore = readView();
    await execution.act({ ...step, picks: choices.made, beside: undefined }, choices);
    assertIdle(
      minimisesElapsedTime
        ? await syncUntilViewsAgree(execution, devices.all[device.index]!, viewBefore)
        : await syncUntilIdle(execution),
    );
    const gap = gapMs(turn);
    execution.moveClocks(gap);
    // Expired data disappears only when the views are read again, or after a sync.
    if (gap > SHORT_ACTION_GAP_MS && devices.time.hadClockReads) {
      await execution.readViews();
      assertIdle(await syncUntilViewsAgree(execution));
    }
    turns.push({ viewBefore, act: history.records.find((act) => act.step.id === step.id) });
  }
  return { view: readView(), turns };
}
