// Decodes a randomly generated schedule, which is an array of integers, into steps such as actions, syncs and faults.
import { Random } from "../../core/random-stream.ts";
import {
  EVENT_KINDS,
  type EventKind,
  eventCount,
  HEAD,
  HEADER,
  KIND,
  readClosingSchedule,
  readOpeningNumber,
  SAME_OPERATION,
  STRIDE,
} from "../schedule/schedule.ts";
import { EVENTS } from "../world/events.ts";
import { type RecordedStep, recordStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { type Application, canRestartReplicas } from "./application.ts";
import type { DeviceCluster } from "./devices.ts";
import type { ScheduleExecution } from "./execution.ts";
import type { ActionHistory } from "./history.ts";
import { OpeningPlanner } from "./opening.ts";
import { CLOCK_LAG_CHOICES_MS, planAbsence, planLaggingOverwrite } from "./planned-steps.ts";
import { MessageRaceGenerator } from "./race.ts";
import {
  type ActionStep,
  type ConcurrentCall,
  DELIVER_ALL_MESSAGES,
  MAX_MICROTASK_DELAY,
  makeFullSyncStep,
  makeWaitStep,
  WAIT_DURATIONS_MS,
} from "./steps.ts";

export const listEventKinds = (application: Application): ReadonlySet<EventKind> =>
  new Set<EventKind>([
    "operation",
    "clock",
    "send",
    "deliver",
    "again",
    "lose",
    "cut",
    "heal",
    ...(canRestartReplicas(application) || application.definition.saveServer ? (["restart"] as const) : []),
    ...(application.definition.restoreServer ? (["backup", "restore"] as const) : []),
  ]);

/** Schedules with more steps than this mostly repeat one action, so that the data grows to hundreds of rows. */
const LONG_TEST_THRESHOLD_STEPS = 200;
const MESSAGES_PER_SYNC_CHOICES = [0, 0, 0, 1, 2, 3, DELIVER_ALL_MESSAGES, DELIVER_ALL_MESSAGES];

/**
 * Fully random (`free`) schedules have too many concurrent actions to compare with a sequential baseline, so some
 * schedules are constrained:
 * - `sequential`: a replica acts only after it has seen all earlier actions. Faults happen between the actions.
 * - `pair`: a few sequential actions, followed by two concurrent ones, without faults.
 */
type ConcurrencyPattern = "free" | "sequential" | "pair";
const CONCURRENCY_PATTERNS: readonly ConcurrencyPattern[] = ["free", "free", "sequential", "pair"];
/**
 * The kinds of schedule to draw from when testing races between async calls. Fully random (`free`) schedules are
 * favoured, because their many actions give the most chances to hit a race window that lasts only one microtask.
 */
const ASYNC_CONCURRENCY_PATTERNS: readonly ConcurrencyPattern[] = ["free", "free", "free", "pair"];
/**
 * The possible numbers of user actions in a schedule that limits concurrency, from which one is drawn. In a
 * `sequential` schedule no actions are concurrent, and in a `pair` schedule only the last two are.
 */
const ACTION_COUNT_CHOICES = { sequential: [1, 2, 2, 2, 3, 3, 4, 6], pair: [2, 2, 3, 3, 3, 4, 5, 7] };
/** One schedule in N deliberately races two message handlers (see race.ts). N depends on the kind of schedule. */
const MESSAGE_RACE_ONE_IN = { free: 6, sequential: 3, pair: 2 };
/** In a schedule with a fixed number of actions, at most this many syncs and faults follow the last action. */
const MAX_STEPS_AFTER_LAST_ACTION = 24;

/**
 * One schedule in this many does not fire short timers at the end of each step, so that later steps can run in the
 * middle of an async storage write.
 */
const LEAVE_TIMERS_PENDING_ONE_IN = 3;
/**
 * In schedules that leave timers pending, each step draws from these lists how many to fire. Syncs fire more, so that
 * one sync can overtake another.
 */
const TIMERS_TO_FIRE_CHOICES = { sync: [0, 0, 0, 1, 1, 1, 2, 4], other: [0, 0, 0, 0, 0, 0, 0, 1] };
const SHORT_WAIT_CHOICES_MS = [1, 1, 2, 5];

/**
 * The percentage of schedules that start with a scripted long offline period or lagging clock. Applications that seemed
 * not to use time still get a few, in case profiling missed it.
 */
const PLANNED_PERCENT = {
  usingTime: { absence: 12, laggingOverwrite: 4 },
  other: { absence: 2, laggingOverwrite: 0 },
};
/**
 * How many random steps follow a long offline period. Usually none, so that the result stays comparable with a
 * sequential run.
 */
const STEPS_AFTER_ABSENCE_CHOICES = [0, 0, 0, 8, 24];

/**
 * Generates the steps of one schedule. Each schedule uses a random subset of actions and faults, so that a frequent
 * failure cannot mask the others.
 */
export class StepGenerator {
  private readonly devices: DeviceCluster;
  private readonly schedule: Int32Array;
  private readonly random: Random;
  /** The action names to draw from. A name is repeated to give it more weight. */
  private readonly actions: readonly string[];
  private readonly hasOneWriter: boolean;
  private readonly hasClockFaults: boolean;
  private readonly leavesTimersPending: boolean;
  private readonly hasOverlaps: boolean;
  private readonly prefersHotItems: boolean;
  /**
   * The number of steps to run. A third of the schedules stop early, because later actions often overwrite a wrong
   * value.
   */
  private events: number;
  private readonly history: ActionHistory;
  private readonly shape: ConcurrencyPattern = "free";
  private readonly maxActions: number = Number.POSITIVE_INFINITY;
  /** The index of the replica that was chosen for the next action, while that action waits for all replicas to sync. */
  private nextWriter: number | undefined;
  /**
   * Whether to set a replica's clock back just before its action. Random clock faults rarely hit the replica that
   * writes next.
   */
  private stepsClockBack = false;
  private isEnding = false;
  private last: ActionStep | undefined;
  private readonly race: MessageRaceGenerator | undefined;
  /** The first steps of the schedule, if they are not random (see planned-steps.ts). */
  private plannedSteps: readonly RecordedStep[] = [];
  /** The scripted steps, if this is one of the systematic schedules at the start of a search (see opening.ts). */
  private readonly opening: Iterator<RecordedStep, void> | undefined;

  constructor(execution: ScheduleExecution, schedule: Int32Array) {
    const { devices, history } = execution;
    const events = eventCount(schedule);
    const { actions, profile } = devices.application;
    const random = new Random().seed(schedule[HEAD.random]!, schedule[HEAD.finish]!);
    const isLong = events > LONG_TEST_THRESHOLD_STEPS;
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
    this.leavesTimersPending = !isLong && schedule[HEAD.random]! % LEAVE_TIMERS_PENDING_ONE_IN === 0;
    const openingNumber = readOpeningNumber(schedule);
    if (openingNumber !== undefined) {
      const planner = new OpeningPlanner(execution, random);
      const closing = readClosingSchedule(schedule);
      this.opening = closing ? planner.planClosing(closing) : planner.plan(openingNumber);
      return;
    }
    if (!isLong) this.planFirstSteps();
    if (this.plannedSteps.length > 0) return;
    const shapes = this.hasOverlaps ? ASYNC_CONCURRENCY_PATTERNS : CONCURRENCY_PATTERNS;
    const ofShape = new Random().seed(schedule[HEAD.finish]!, schedule[HEAD.random]!);
    if (!isLong && !this.hasOneWriter) this.shape = shapes[ofShape.below(shapes.length)]!;
    if (this.shape === "pair" && devices.replicas.length < 2) this.shape = "sequential";
    if (!isLong && profile?.isAsync && ofShape.below(MESSAGE_RACE_ONE_IN[this.shape]) === 0)
      this.race = new MessageRaceGenerator(devices, ofShape);
    if (this.shape === "free") return;
    this.maxActions = this.draw(ACTION_COUNT_CHOICES[this.shape]);
    this.events = events;
  }

  private planFirstSteps(): void {
    const { devices, random } = this;
    const { profile, definition } = devices.application;
    const percent = PLANNED_PERCENT[profile?.readsClock || profile?.hasTimers ? "usingTime" : "other"];
    const drawn = this.schedule[HEAD.random]! % 100;
    if (drawn < percent.absence && definition.maxOfflineMs !== 0) {
      this.plannedSteps = planAbsence(devices, random);
      this.events = this.plannedSteps.length + this.draw(STEPS_AFTER_ABSENCE_CHOICES);
    } else if (drawn >= 100 - percent.laggingOverwrite) {
      this.plannedSteps = planLaggingOverwrite(devices, random);
      this.events = this.plannedSteps.length;
    }
  }

  /** Generates the step at index `event` of the schedule. Returns undefined if that step is skipped. */
  choose(event: number): RecordedStep | undefined {
    if (this.opening) return this.opening.next().value ?? undefined;
    if (event < this.plannedSteps.length) return this.plannedSteps[event];
    const step = this.chooseStep(event);
    const { application, time } = this.devices;
    if (!this.leavesTimersPending || !(application.profile?.hasTimers || time.hadTimers)) return step;
    if (step === undefined || !("id" in step)) return step;
    if (step.event === "rest" || step.event === "absence" || step.event === "backlog" || step.event === "wrong clock")
      return step;
    const maxTimers = this.draw(TIMERS_TO_FIRE_CHOICES[step.event === "sync" ? "sync" : "other"]);
    if (step.event === "sync")
      return { ...step, maxTimers, deliveries: this.draw([step.deliveries, DELIVER_ALL_MESSAGES]) };
    if (step.event === "wait") return { ...step, maxTimers, ms: this.draw([step.ms, ...SHORT_WAIT_CHOICES_MS]) };
    return { ...step, maxTimers };
  }

  private chooseStep(event: number): RecordedStep | undefined {
    const racing = this.race?.choose(event + 1);
    if (racing || event >= this.events) return racing;
    const { random, schedule } = this;
    const { world, network, replicas } = this.devices;
    const at = HEADER + event * STRIDE;
    const [drawn, a, b] = [EVENT_KINDS[schedule[at]!]!, schedule[at + 1]!, schedule[at + 2]!];
    // If all replicas sync between actions, inject a lost message instead of a network partition, because the sync
    // would immediately heal a partition.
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
      const { application } = this.devices;
      const isServer = application.definition.saveServer && (!canRestartReplicas(application) || b % 2 === 0);
      return { event: kind, region: isServer ? REGION_IDS[0]! : region };
    }
    if (kind === "send") {
      const peer = world.hasServer ? 0 : (index + 1 + (b % (replicas.length - 1))) % replicas.length;
      return { event: "sync", id, region, to: REGION_IDS[peer]!, deliveries: this.draw(MESSAGES_PER_SYNC_CHOICES) };
    }
    // Skip waits and clock jumps after scripted steps, because they could keep a replica offline beyond the
    // application's `maxOfflineMs`.
    if (kind === "clock" && this.plannedSteps.length > 0) return undefined;
    if (kind === "clock" && (!this.hasClockFaults || random.below(3) === 0))
      return makeWaitStep(id, this.draw(WAIT_DURATIONS_MS));
    const isMessage = kind === "deliver" || kind === "again" || kind === "lose";
    if (!EVENTS[KIND[kind]]!.choose(world, isMessage ? random.below(2 ** 20) : a, b, 0)) return undefined;
    if (!isMessage) return recordStep(world, kind);
    const name = network.name(world.action.message);
    if (kind === "deliver") return { event: "arrive", id, ...name, beside: this.chooseOverlap("receive") };
    return { event: kind === "again" ? "repeat" : "drop", id, ...name };
  }

  /**
   * Whether this kind of step may come next in a schedule that limits concurrency. Its final view is checked against a
   * run of the same actions in sequence, which works only for few actions that barely overlap.
   */
  private allows(kind: EventKind, event: number): boolean {
    const { records, isSequential } = this.history;
    if (!this.isEnding && (records.length >= this.maxActions || !isSequential)) {
      this.isEnding = true;
      this.events = Math.min(this.events, event + this.random.below(MAX_STEPS_AFTER_LAST_ACTION));
    }
    if (kind === "operation") return !this.isEnding;
    // After two concurrent actions, allow single message deliveries, because their order can decide whether an update
    // is lost.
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
    // Decide whether the previous action's replica also runs the next action. In a schedule that ends with two
    // concurrent actions, all earlier actions run on one replica, so that no sync is needed between them.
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
      return { event: "clock", region: REGION_IDS[writer]!, ms: -this.draw(CLOCK_LAG_CHOICES_MS) };
    }
    this.stepsClockBack = this.hasClockFaults;
    this.nextWriter = undefined;
    // End the schedule if the replica may still lack an earlier change after syncing, because its next action would be
    // concurrent with that change.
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

  /** Decides whether to make message handlers race while the action that was just chosen is synced. */
  private planRace(race: MessageRaceGenerator, writer: string): void {
    const { records } = this.history;
    const both = [records.at(-1)?.step.region ?? writer, writer];
    if (this.shape === "free") race.beginSometimes(both, ["repeat", "receive"]);
    else if (this.shape === "sequential") race.beginSometimes([writer], ["repeat"]);
    // After two concurrent actions, let their messages race. Do not duplicate any, because lost updates are checked
    // only in schedules without faults.
    else if (records.length + 1 === this.maxActions) race.begin(both, ["receive"]);
  }

  private chooseOverlap(call: ConcurrentCall["call"]): ConcurrentCall | undefined {
    const { random } = this;
    if (!this.hasOverlaps || random.below(2) === 0) return undefined;
    const turns = this.draw([
      0,
      random.below(4),
      random.below(MAX_MICROTASK_DELAY),
      MAX_MICROTASK_DELAY + 1 + random.below(12),
    ]);
    return { call, isFirst: random.below(2) === 0, turns };
  }

  private draw<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!;
  }
}
