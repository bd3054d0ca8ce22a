// Turns the integers of a generated schedule into the steps of an application.
import { Random } from "../../core/random-stream.ts";
import { hasPendingTimers } from "../generator.ts";
import {
  EVENT_KINDS,
  type EventKind,
  eventCount,
  HEAD,
  HEADER,
  KIND,
  SAME_OPERATION,
  STRIDE,
} from "../schedule/schedule.ts";
import { EVENTS } from "../world/events.ts";
import { type RecordedStep, recordStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import type { Application } from "./application.ts";
import type { Devices } from "./devices.ts";
import type { Execution } from "./execution.ts";
import type { History } from "./history.ts";
import { MessageRace } from "./race.ts";
import {
  type ActionStep,
  ALL_DELIVERIES,
  MICROTASK_TURNS,
  makeFullSyncStep,
  makeWaitStep,
  type Overlap,
  WAIT_DURATIONS_MS,
} from "./steps.ts";

export const listEventKinds = ({ definition }: Application): ReadonlySet<EventKind> =>
  new Set<EventKind>([
    "operation",
    "clock",
    "send",
    "deliver",
    "again",
    "lose",
    "cut",
    "heal",
    ...(definition.save || definition.saveServer ? (["restart"] as const) : []),
    ...(definition.restoreServer ? (["backup", "restore"] as const) : []),
  ]);

/** Schedules with more events than this mostly repeat one action, so that the data grows to hundreds of rows. */
const LONG_SCHEDULE_EVENTS = 200;
const DELIVERY_COUNTS = [0, 0, 0, 1, 2, 3, ALL_DELIVERIES, ALL_DELIVERIES];

/**
 * Fully random (`free`) schedules have too many concurrent actions to compare with a sequential baseline, so some schedules are constrained:
 * - `sequential`: a replica acts only after it has seen all earlier actions. Faults happen between the actions.
 * - `pair`: a few sequential actions, followed by two concurrent ones, without faults.
 */
type ScheduleShape = "free" | "sequential" | "pair";
const SCHEDULE_SHAPES: readonly ScheduleShape[] = ["free", "free", "sequential", "pair"];
/** The schedule shapes to draw from when calls overlap. Fully random schedules are favoured: their many actions best hit a one-microtask window. */
const SHAPES_WITH_OVERLAPS: readonly ScheduleShape[] = ["free", "free", "free", "pair"];
/** The numbers of actions to draw from, for sequential schedules and for those that end in a concurrent pair. */
const ACTION_COUNTS = { sequential: [1, 2, 2, 2, 3, 3, 4, 6], pair: [2, 2, 3, 3, 3, 4, 5, 7] };
/** For each kind of schedule, one schedule in N includes targeted message races (see race.ts). */
const SCHEDULES_PER_RACE = { free: 6, sequential: 3, pair: 2 };
const CLOCK_LAGS_MS = [50, 1_000, 30_000, 3_600_000];
/** The maximum number of events that follow the last action of a sequential schedule. */
const MAX_TRAILING_EVENTS = 24;

/** One schedule in this many leaves short timers pending between steps, so that any number of calls can overlap inside a short write. */
const PENDING_TIMERS_ONE_IN = 3;
/** How many short timers a step fires when timers are left pending. Timers mostly fire during syncs, so that one sync can overtake another. */
const TIMERS_PER_STEP = { sync: [0, 0, 0, 1, 1, 1, 2, 4], other: [0, 0, 0, 0, 0, 0, 0, 1] };
/** Wait durations that are shorter than a typical storage write, so that overlapping calls start at different times. */
const SHORT_WAITS_MS = [1, 1, 2, 5];

/** Generates the steps of one schedule. Each schedule uses a random subset of actions and faults, so that a frequent failure cannot mask the others. */
export class StepGenerator {
  private readonly devices: Devices;
  private readonly schedule: Int32Array;
  private readonly random: Random;
  /** The action names to draw from. A name is repeated to give it more weight. */
  private readonly actions: readonly string[];
  private readonly hasOneWriter: boolean;
  private readonly hasClockFaults: boolean;
  private readonly leavesTimersPending: boolean;
  private readonly hasOverlaps: boolean;
  private readonly prefersHotItems: boolean;
  /** The number of events to run. A third of the schedules stop early, because later actions often overwrite a wrong value. */
  private events: number;
  private readonly history: History;
  private readonly shape: ScheduleShape = "free";
  private readonly maxActions: number = Number.POSITIVE_INFINITY;
  /** The replica that will act next, once the full sync that was inserted for it has run. */
  private nextWriter: number | undefined;
  /** Whether to set the next writer's clock back before it acts. Random clock faults rarely hit the replica that writes next. */
  private stepsClockBack = false;
  private isEnding = false;
  private last: ActionStep | undefined;
  private readonly race: MessageRace | undefined;

  constructor({ devices, history, hasSequentialBaseline }: Execution, schedule: Int32Array) {
    const events = eventCount(schedule);
    const { actions, profile } = devices.application;
    const random = new Random().seed(schedule[HEAD.random]!, schedule[HEAD.finish]!);
    const isLong = events > LONG_SCHEDULE_EVENTS;
    this.devices = devices;
    this.schedule = schedule;
    this.random = random;
    const favourite = this.draw(actions);
    const others = random.below(2) === 0 ? actions : actions.filter(() => random.below(2) === 0);
    this.actions = [...others, ...Array<string>(isLong ? 4 * actions.length : 1).fill(favourite)];
    this.hasOneWriter = random.below(4) === 0;
    this.hasClockFaults = random.below(2) === 0;
    this.hasOverlaps = random.below(2) === 0 && profile?.isAsync === true;
    this.prefersHotItems = random.below(2) === 0 && !isLong;
    this.events = random.below(3) === 0 && !isLong ? 4 + random.below(events) : events;
    this.history = history;
    this.leavesTimersPending =
      hasPendingTimers(devices.world.options.generator) &&
      !isLong &&
      schedule[HEAD.random]! % PENDING_TIMERS_ONE_IN === 0;
    // Draw the kind of schedule from a separate random stream, so that seeds of generator version 4 still produce the same random schedules.
    const shapes = this.hasOverlaps ? SHAPES_WITH_OVERLAPS : SCHEDULE_SHAPES;
    const ofShape = new Random().seed(schedule[HEAD.finish]!, schedule[HEAD.random]!);
    if (hasSequentialBaseline && !isLong && !this.hasOneWriter) this.shape = shapes[ofShape.below(shapes.length)]!;
    if (this.shape === "pair" && devices.replicas.length < 2) this.shape = "sequential";
    if (hasSequentialBaseline && !isLong && profile?.isAsync && ofShape.below(SCHEDULES_PER_RACE[this.shape]) === 0)
      this.race = new MessageRace(devices, ofShape);
    if (this.shape === "free") return;
    this.maxActions = this.draw(ACTION_COUNTS[this.shape]);
    this.events = events;
  }

  /** Returns the step for an event, or undefined if the event is skipped. */
  choose(event: number): RecordedStep | undefined {
    const step = this.chooseStep(event);
    const { application, time } = this.devices;
    if (!this.leavesTimersPending || !(application.profile?.hasTimers || time.hadTimers)) return step;
    if (step === undefined || !("id" in step) || step.event === "rest") return step;
    const maxTimers = this.draw(TIMERS_PER_STEP[step.event === "sync" ? "sync" : "other"]);
    if (step.event === "sync") return { ...step, maxTimers, deliveries: this.draw([step.deliveries, ALL_DELIVERIES]) };
    if (step.event === "wait") return { ...step, maxTimers, ms: this.draw([step.ms, ...SHORT_WAITS_MS]) };
    return { ...step, maxTimers };
  }

  private chooseStep(event: number): RecordedStep | undefined {
    const racing = this.race?.choose(event + 1);
    if (racing || event >= this.events) return racing;
    const { random, schedule } = this;
    const { world, network, replicas } = this.devices;
    const at = HEADER + event * STRIDE;
    const [drawn, a, b] = [EVENT_KINDS[schedule[at]!]!, schedule[at + 1]!, schedule[at + 2]!];
    // In schedules whose actions are sequential, replace partitions with message loss, because the full sync between actions would heal them.
    const kind = this.shape === "sequential" && (drawn === "cut" || drawn === "heal") ? "lose" : drawn;
    const id = event + 1;
    const { index } = replicas[a % replicas.length]!;
    const region = REGION_IDS[index]!;
    if (this.shape !== "free" && !this.allows(kind, event)) return undefined;
    if (kind === "operation" && this.shape !== "free") return this.chooseSequentialStep(id, index);
    if (kind === "operation")
      return this.chooseAction(id, this.hasOneWriter && this.last ? this.last.region : region, b === SAME_OPERATION);
    if (kind === "backup" || kind === "restore") return { event: kind, region: REGION_IDS[0]! };
    if (kind === "restart") {
      const { save, saveServer } = this.devices.application.definition;
      return { event: kind, region: saveServer && (!save || b % 2 === 0) ? REGION_IDS[0]! : region };
    }
    if (kind === "send") {
      const peer = world.hasServer ? 0 : (index + 1 + (b % (replicas.length - 1))) % replicas.length;
      return { event: "sync", id, region, to: REGION_IDS[peer]!, deliveries: this.draw(DELIVERY_COUNTS) };
    }
    if (kind === "clock" && (!this.hasClockFaults || random.below(3) === 0))
      return makeWaitStep(id, this.draw(WAIT_DURATIONS_MS));
    const isMessage = kind === "deliver" || kind === "again" || kind === "lose";
    if (!EVENTS[KIND[kind]]!.choose(world, isMessage ? random.below(2 ** 20) : a, b, 0)) return undefined;
    if (!isMessage) return recordStep(world, kind);
    const name = network.name(world.action.message);
    if (kind === "deliver") return { event: "arrive", id, ...name, beside: this.chooseOverlap("receive") };
    return { event: kind === "again" ? "repeat" : "drop", id, ...name };
  }

  /** Whether a schedule that is compared with a sequential baseline may include this event. */
  private allows(kind: EventKind, event: number): boolean {
    const { records, isSequential } = this.history;
    if (!this.isEnding && (records.length >= this.maxActions || !isSequential)) {
      this.isEnding = true;
      this.events = Math.min(this.events, event + this.random.below(MAX_TRAILING_EVENTS));
    }
    if (kind === "operation") return !this.isEnding;
    // After two concurrent actions, allow single message deliveries, because their order can decide whether an update is lost.
    return this.shape === "sequential" || (this.isEnding && this.hasOverlaps && kind === "deliver");
  }

  /** Returns the next action, or a full sync if the acting replica has not yet seen all earlier actions. */
  private chooseSequentialStep(id: number, drawn: number): RecordedStep | undefined {
    const { history, random, nextWriter, devices } = this;
    const { records } = history;
    const left = this.shape === "pair" ? this.maxActions - records.length : Number.POSITIVE_INFINITY;
    const previous = records.at(-1)?.device.index ?? drawn;
    if (left === 1) {
      const rival = this.draw(devices.replicas.filter(({ index }) => index !== previous));
      return this.chooseAction(id, REGION_IDS[rival.index]!, random.below(4) === 0);
    }
    // Choose whether the previous replica acts again. The actions that precede a concurrent pair all run on one replica, which saves syncs.
    const staysWithWriter = this.shape === "pair" ? left > 2 : random.below(4) === 0;
    const writer = nextWriter ?? (staysWithWriter ? previous : drawn);
    const hasUnseenActions = history.listUnseenActions(writer).length > 0;
    const isDue =
      records.length === 0 ? devices.application.profile?.initialData !== undefined : left === 2 || !staysWithWriter;
    if (nextWriter === undefined && (hasUnseenActions || isDue)) {
      this.nextWriter = writer;
      return makeFullSyncStep(id);
    }
    if (this.stepsClockBack && nextWriter !== undefined && left === Number.POSITIVE_INFINITY && records.length > 0) {
      this.stepsClockBack = false;
      return { event: "clock", region: REGION_IDS[writer]!, ms: -this.draw(CLOCK_LAGS_MS) };
    }
    this.stepsClockBack = this.hasClockFaults;
    this.nextWriter = undefined;
    // If the writer may still be missing an action after a full sync, the schedule cannot stay sequential, so it ends.
    this.isEnding = hasUnseenActions;
    if (hasUnseenActions) this.events = id;
    return hasUnseenActions ? undefined : this.chooseAction(id, REGION_IDS[writer]!, false);
  }

  private chooseAction(id: number, region: string, repeats: boolean): ActionStep {
    const { last, random } = this;
    const same = repeats ? last : undefined;
    this.last = {
      event: "action",
      id,
      region,
      name: same?.name ?? this.draw(this.actions),
      seed: same?.seed ?? 2 * random.below(2 ** 24) + Number(this.prefersHotItems && random.below(4) > 0),
      picks: [],
      beside: this.chooseOverlap(random.below(3) === 0 ? "sync" : "receive"),
    };
    if (this.race) this.planRace(this.race, region);
    return this.last;
  }

  /** Decides whether a targeted message race follows the action that was just chosen. */
  private planRace(race: MessageRace, writer: string): void {
    const { records } = this.history;
    const both = [records.at(-1)?.step.region ?? writer, writer];
    if (this.shape === "free") race.beginSometimes(both, ["repeat", "receive"]);
    else if (this.shape === "sequential") race.beginSometimes([writer], ["repeat"]);
    // After two concurrent actions, race their messages without duplicating any, because the lost-update check requires a schedule without faults.
    else if (records.length + 1 === this.maxActions) race.begin(both, ["receive"]);
  }

  private chooseOverlap(call: Overlap["call"]): Overlap | undefined {
    const { random } = this;
    if (!this.hasOverlaps || random.below(2) === 0) return undefined;
    const turns = this.draw([
      0,
      random.below(4),
      random.below(MICROTASK_TURNS),
      MICROTASK_TURNS + 1 + random.below(12),
    ]);
    return { call, isFirst: random.below(2) === 0, turns };
  }

  private draw<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!;
  }
}
