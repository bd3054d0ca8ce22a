// A calm run does the actions of a schedule again: in turn, with true clocks, without faults, and with a sync to rest after each.
import { Random } from "../../core/random-stream.ts";
import { World } from "../world/world.ts";
import { FAILED } from "./devices.ts";
import type { Act } from "./history.ts";
import { syncToAgreement, syncToRest } from "./rest.ts";
import { playScene } from "./run-schedule.ts";
import { Scene } from "./scene.ts";

export interface CalmRun {
  /** The view at rest after the last action. */
  view: unknown;
  /** For each action: the view at rest before it, and how it went. `act` is absent if it had nothing to pick from. */
  turns: { viewBefore: unknown; act: Act | undefined }[];
}

/** How one calm run differs from another. */
interface Variation {
  seedOffset: number;
  startOffsetMs: number;
  /** True: timers are awaited only until the replicas agree, and the wall clocks move only between actions. So the least expires. */
  isHasty: boolean;
  /** How far the wall clocks move after the action with this index. */
  gapMs(turn: number): number;
}

/** A start that is later by this much has another year, month, day, weekday, hour, minute, second and millisecond. */
const OTHER_START_MS = ((400 * 24 + 13) * 3_600 + 17 * 60 + 23) * 1_000 + 457;
const SHORT_GAP_MS = 10;
/** The shortest gap of a slow run. A view may show ages in whole seconds. */
const LONG_GAP_MS = 1_000;
/** How many runs it takes to see what varies. Two random ids have the same order in all of 24 runs once in eight million times. */
const RUNS = { plain: 2, withTime: 6, withRandom: 24 };

/** Calm runs have a world of their own, so that they count as no evidence. */
const calmWorlds = new WeakMap<World, World>();

/** The calm runs of one list of actions. Each is made only when the earlier ones leave a difference unexplained. */
export class CalmRuns {
  readonly runs: CalmRun[] = [];
  private readonly scene: Scene;
  private readonly acts: readonly Act[];
  private wanted = RUNS.plain;

  constructor(scene: Scene, acts: readonly Act[]) {
    this.scene = scene;
    this.acts = acts;
  }

  get views(): unknown[] {
    return this.runs.map(({ view }) => view);
  }

  /** Whether further runs are unlikely to vary in anything new. */
  get isComplete(): boolean {
    return this.runs.length >= this.wanted;
  }

  /** False: the run itself failed, or did not come to rest, so it specifies nothing. The search finds such a failure by itself. */
  async addRun(): Promise<boolean> {
    const { world } = this.scene;
    const variation = this.vary(this.runs.length);
    const calm = findCalmWorld(world);
    const randomSeed = world.randomSeed + variation.seedOffset;
    const startMs = world.startMs + variation.startOffsetMs;
    calm.begin({ pool: calm.poolNumber(0), finishBits: world.finishBits, randomSeed, startMs }, 0, false);
    const scene = new Scene(calm, undefined, "calm");
    const { time } = scene.devices;
    time.stopsWallClocks = variation.isHasty;
    let run: CalmRun | undefined;
    await playScene(scene, async () => {
      run = await playInTurn(scene, this.acts, variation);
    });
    if (run === undefined || calm.failure) return false;
    const needed = time.hadRandom ? RUNS.withRandom : time.hadClockReads || time.hadTimers ? RUNS.withTime : 0;
    this.wanted = Math.max(this.wanted, needed);
    this.runs.push(run);
    return true;
  }

  /** The first run has the random numbers of the schedule, the second is as slow as its clocks were apart, and the third has its gaps. */
  private vary(number: number): Variation {
    const { acts, scene } = this;
    const longMs = LONG_GAP_MS + 2 * scene.clockSpanMs;
    const random = new Random().seed(number, 0);
    const gaps: Variation["gapMs"][] = [
      () => SHORT_GAP_MS,
      () => longMs,
      (turn) => Math.max(SHORT_GAP_MS, (acts[turn + 1]?.wallMs ?? 0) - acts[turn]!.wallMs),
    ];
    return {
      // The seed of a process has its region and its life in the lower 32 bits.
      seedOffset: 2 ** 26 * number,
      startOffsetMs: number === 2 ? 0 : OTHER_START_MS * (number % 7),
      isHasty: number !== 1,
      gapMs: gaps[number] ?? (() => (random.below(2) === 0 ? SHORT_GAP_MS : longMs)),
    };
  }
}

function findCalmWorld(world: World): World {
  const { adapter, regions, heartbeat } = world;
  const calm = calmWorlds.get(world) ?? new World(adapter, { regions: regions.length, maxEvents: 1, heartbeat });
  calmWorlds.set(world, calm);
  return calm;
}

async function playInTurn(scene: Scene, acts: readonly Act[], { isHasty, gapMs }: Variation): Promise<CalmRun> {
  const { devices, history } = scene;
  const turns: CalmRun["turns"] = [];
  const readView = () => devices.replicas[0]!.view;
  const expectRest = (isAtRest: boolean) => {
    if (!isAtRest) throw FAILED;
  };
  if (devices.application.habits?.seeded) expectRest(await syncToRest(scene));
  scene.moveClocks(SHORT_GAP_MS);
  for (const [turn, { step, choices, device }] of acts.entries()) {
    const viewBefore = readView();
    await scene.act({ ...step, picks: choices.made, beside: undefined }, choices);
    expectRest(
      isHasty ? await syncToAgreement(scene, devices.all[device.index]!, viewBefore) : await syncToRest(scene),
    );
    const gap = gapMs(turn);
    scene.moveClocks(gap);
    // What has expired shows only when the views are read again, or after a pull.
    if (gap > SHORT_GAP_MS && devices.time.hadClockReads) {
      await scene.readViews();
      expectRest(await syncToAgreement(scene));
    }
    turns.push({ viewBefore, act: history.acts.find((act) => act.step.id === step.id) });
  }
  return { view: readView(), turns };
}
