// The opening: the first schedules of a search, which try the usual causes of sync bugs systematically. Real
// applications run only a few schedules per second, and random steps rarely hit, say, the tenth request of a sync.

import type { Random } from "../../core/random-stream.ts";
import type { ClosingSchedule } from "../schedule/schedule.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { ABSENCE_CHOICES_MS, DAY_MS, HOUR_MS } from "./absence-length.ts";
import { type Application, canRestartReplicas, findResizingActions } from "./application.ts";
import { listKeysAndPrimitives } from "./copy.ts";
import type { Device } from "./device.ts";
import { SKEW_MARGIN_MS } from "./devices.ts";
import type { ScheduleExecution } from "./execution.ts";
import type { ArgumentPicker } from "./pick.ts";
import { CLOCK_LAG_CHOICES_MS } from "./planned-steps.ts";
import {
  type ActionStep,
  BACKLOG_CHANGES,
  DELIVER_ALL_MESSAGES,
  makeFullSyncStep,
  makeWaitStep,
  type RecordedChoice,
} from "./steps.ts";

/**
 * What happens while a message of a sync is in flight: it is lost, a gateway responds with 503, the user edits, another
 * replica edits and syncs, or the replica restarts.
 */
type Interruption = "loss" | "gateway error" | "edit" | "rival" | "restart";

type Experiment =
  | { kind: Interruption; message: number }
  | { kind: "edit during pull" | "behind"; message: number; action: string }
  | { kind: "clock ahead" | "clock behind" | "same item"; action: string }
  | { kind: "lagging clock" | "absence" | "offline edits" | "tie" | "outage" | "edit after restart"; action: string };

/**
 * Limits for the systematic schedules at the start of a search. Each scenario runs at least once, then repeats with
 * other actions and data until either limit is reached.
 */
const MAX_OPENING_SCHEDULES = 75;
const MAX_REPETITIONS = 6;
/** How many timers to fire while waiting for an application to start a sync by itself. */
const MAX_TIMERS_BEFORE_SYNC = 4;
const MAX_WAIT_FOR_SYNC_MS = 60_000;
/**
 * The wait steps of a 15-minute network outage. It is split up, because one wait step fires only a limited number of
 * timers.
 */
const OUTAGE_WAITS_MS = [300_000, 300_000, 300_000];

/**
 * How many edits one replica gets ahead of another, by repetition. From ten on, counters that are compared as text sort
 * wrongly.
 */
const LEADS = [3, 3, 10, 11, 2, 9];

/** Each probe of an action takes four steps, and all must fit into the shortest schedule of the default length. */
const MAX_PROBED_ACTIONS = 8;

const WRONG_CLOCK_LEAD_MS = 366 * DAY_MS;

const canGoOffline = ({ definition }: Application): boolean => !!definition.environment && !!definition.server;

function listExperiments(application: Application): Experiment[] {
  const { actions, definition, profile } = application;
  const atEachMessage = (kind: Interruption): Experiment[] =>
    Array.from({ length: profile?.messagesPerSync ?? 0 }, (_, message) => ({ kind, message }));
  const withEachAction = (kind: "lagging clock" | "absence", limitMs: number | undefined): Experiment[] =>
    limitMs !== 0 && (profile?.readsClock || profile?.hasTimers) ? actions.map((action) => ({ kind, action })) : [];
  const withFirstAction = (
    kind: "outage" | "edit after restart" | "clock ahead" | "clock behind",
    applies: boolean,
  ): Experiment[] => (applies ? [{ kind, action: actions[0]! }] : []);
  const beforeEachResponse = (action: string): Experiment[] =>
    Array.from({ length: Math.floor((profile?.messagesPerSync ?? 0) / 2) }, (_, request) => ({
      kind: "edit during pull",
      message: 2 * request + 1,
      action,
    }));
  // The write comes after the sync, or after each of its responses but the last.
  const afterEachResponse = (action: string): Experiment[] =>
    Array.from({ length: Math.max(1, Math.floor((profile?.messagesPerSync ?? 0) / 2)) }, (_, responses) => ({
      kind: "behind",
      message: responses === 0 ? DELIVER_ALL_MESSAGES : 2 * responses,
      action,
    }));
  const hasSkewLimit = (definition.maxClockSkewMs ?? 0) > SKEW_MARGIN_MS && profile?.readsClock === true;
  return [
    ...atEachMessage("loss"),
    ...withEachAction("lagging clock", definition.maxClockSkewMs),
    ...atEachMessage("edit"),
    ...atEachMessage("rival"),
    ...(canRestartReplicas(application) ? atEachMessage("restart") : []),
    ...withEachAction("absence", definition.maxOfflineMs),
    ...(canGoOffline(application) ? actions.map((action): Experiment => ({ kind: "offline edits", action })) : []),
    ...(definition.environment && profile?.readsClock
      ? actions.map((action): Experiment => ({ kind: "tie", action }))
      : []),
    // Inject a 503 once per request. Requests and responses alternate, so the requests are the even-numbered messages.
    ...(canGoOffline(application) ? atEachMessage("gateway error").filter((_, message) => message % 2 === 0) : []),
    ...withFirstAction("outage", canGoOffline(application) && (definition.maxOfflineMs ?? HOUR_MS) >= HOUR_MS),
    ...withFirstAction("edit after restart", !!definition.environment && canRestartReplicas(application)),
    ...(definition.server ? actions.flatMap(beforeEachResponse) : []),
    ...actions.flatMap(afterEachResponse),
    ...withFirstAction("clock ahead", hasSkewLimit),
    ...withFirstAction("clock behind", hasSkewLimit),
    // The first action usually creates an item, and picks none.
    ...actions.slice(1).map((action): Experiment => ({ kind: "same item", action })),
  ];
}

export function countOpeningSchedules(application: Application): number {
  const { length } = listExperiments(application);
  return Math.max(length, Math.min(MAX_OPENING_SCHEDULES, MAX_REPETITIONS * length));
}

/**
 * Generates one of the systematic schedules with which a search starts. Steps are generated lazily, because each may
 * refer to a message that earlier steps sent.
 */
export class OpeningPlanner {
  private readonly execution: ScheduleExecution;
  private readonly random: Random;
  /** `subject` is the replica whose sync is tested, and `other` is the replica that makes competing edits. */
  private readonly subject: Device;
  private readonly other: Device;
  /** The random seed that this schedule's actions share, so that they pick the same item and conflict. */
  private readonly seed: number;
  private lastId = 0;

  constructor(execution: ScheduleExecution, random: Random) {
    const { replicas } = execution.devices;
    const first = random.below(replicas.length);
    this.execution = execution;
    this.random = random;
    this.subject = replicas[first]!;
    this.other = replicas[(first + 1) % replicas.length]!;
    this.seed = random.below(2 ** 25);
  }

  /**
   * Yields the steps of one systematic schedule.
   * @param number selects the scenario, and its repetition
   */
  *plan(number: number): Generator<RecordedStep, void> {
    const experiments = listExperiments(this.execution.devices.application);
    const experiment = experiments[number % experiments.length]!;
    const repetition = Math.floor(number / experiments.length);
    yield* this.createSharedData();
    if (experiment.kind === "edit during pull")
      yield* this.editDuringPull(experiment.action, experiment.message, repetition);
    else if (experiment.kind === "behind")
      yield* this.writeFromBehind(experiment.action, experiment.message, repetition);
    else if (experiment.kind === "clock ahead") yield* this.editAtSkewLimit(experiment.action, 1);
    else if (experiment.kind === "clock behind") yield* this.editAtSkewLimit(experiment.action, -1);
    else if ("message" in experiment) yield* this.interruptSync(experiment.kind, experiment.message, repetition);
    else if (experiment.kind === "absence") yield* this.stayOffline(experiment.action, repetition);
    else if (experiment.kind === "offline edits") yield* this.editTwiceOffline(experiment.action, repetition);
    else if (experiment.kind === "tie") yield* this.editInSameMillisecond(experiment.action, repetition);
    else if (experiment.kind === "same item") yield* this.editSameItem(experiment.action, repetition);
    else if (experiment.kind === "outage") yield* this.outlastRetries(experiment.action);
    else if (experiment.kind === "edit after restart") yield* this.editAfterRestart(experiment.action);
    else yield* this.overwriteWithLaggingClock(experiment.action, repetition);
  }

  /** Yields the steps of one of the schedules with which a passing search ends. */
  planClosing(name: ClosingSchedule): Generator<RecordedStep, void> {
    if (name === "backlog") return this.planBacklog();
    return name === "removals" ? this.planRemovals() : this.planWrongClock();
  }

  /** Lets all replicas receive many items, and removes those while one replica is offline. */
  private *planRemovals(): Generator<RecordedStep, void> {
    const { add, remove } = findResizingActions(this.execution.devices.application);
    const backlog = { event: "backlog", region: REGION_IDS[this.subject.index]!, count: BACKLOG_CHANGES } as const;
    if (!add || !remove || this.other === this.subject) return;
    yield* this.createSharedData();
    yield { ...backlog, id: ++this.lastId, name: add };
    yield makeFullSyncStep(++this.lastId);
    yield { ...backlog, id: ++this.lastId, name: remove, offline: REGION_IDS[this.other.index]! };
  }

  private *planWrongClock(): Generator<RecordedStep, void> {
    const { actions, definition } = this.execution.devices.application;
    const ms = Math.floor(Math.min(WRONG_CLOCK_LEAD_MS, (definition.maxClockSkewMs ?? Infinity) - SKEW_MARGIN_MS));
    yield* this.createSharedData();
    for (const name of actions.slice(0, MAX_PROBED_ACTIONS))
      yield { event: "wrong clock", id: ++this.lastId, region: REGION_IDS[this.subject.index]!, name, ms };
  }

  /**
   * Yields the steps of the schedule with a large backlog. It repeats the first action that adds data each time that it
   * runs.
   */
  private *planBacklog(): Generator<RecordedStep, void> {
    const { subject } = this;
    const { actions } = this.execution.devices.application;
    let [name] = actions;
    yield* this.createSharedData();
    for (const candidate of actions.slice(0, MAX_PROBED_ACTIONS)) {
      const sizes: number[] = [];
      while (sizes.length < 2) {
        yield this.act(subject, candidate);
        yield makeFullSyncStep(++this.lastId);
        sizes.push(listKeysAndPrimitives(subject.view).length);
      }
      if (sizes[1]! <= sizes[0]!) continue;
      name = candidate;
      break;
    }
    const region = REGION_IDS[subject.index]!;
    yield { event: "backlog", id: ++this.lastId, region, name: name!, count: BACKLOG_CHANGES };
  }

  /** Runs a sync that has data to push and to pull, and returns its number of messages. */
  *measureSync(): Generator<RecordedStep, number> {
    const { mail } = this.execution.world;
    const [action] = this.execution.devices.application.actions;
    yield* this.createSharedData();
    yield this.act(this.other, action!);
    yield* this.sync(this.other, DELIVER_ALL_MESSAGES);
    const deliveredBefore = mail.pastCount;
    yield this.act(this.subject, action!);
    yield* this.sync(this.subject, DELIVER_ALL_MESSAGES);
    return Math.min(mail.pastCount - deliveredBefore, DELIVER_ALL_MESSAGES);
  }

  /**
   * Creates initial data and syncs it to all replicas. Uses the application's first action, which is usually the one
   * that creates data.
   */
  private *createSharedData(): Generator<RecordedStep, void> {
    yield makeFullSyncStep(++this.lastId);
    yield this.act(this.subject, this.execution.devices.application.actions[0]!);
    yield makeFullSyncStep(++this.lastId);
  }

  private *interruptSync(kind: Interruption, message: number, repetition: number): Generator<RecordedStep, void> {
    const { subject, other, random } = this;
    const { network, application } = this.execution.devices;
    const { actions } = application;
    const drawAction = (): string => actions[random.below(actions.length)]!;
    // In every third repetition of this scenario, edit while offline, because many applications queue an edit only
    // after its request fails.
    const edit = (name: string): RecordedStep[] =>
      repetition % 3 === 1 && canGoOffline(application) ? this.actOffline([name]) : [this.act(subject, name)];
    // In one repetition in three, another replica edits first, so that the interrupted sync also has changes to pull.
    if (repetition % 3 === 2) {
      yield { ...this.act(other, drawAction()), seed: random.below(2 ** 25) };
      yield* this.sync(other, DELIVER_ALL_MESSAGES);
    }
    yield* edit(actions[repetition % actions.length]!);
    yield* this.sync(subject, message);
    const inFlight = this.execution.devices.findMessageOf(subject);
    if (kind === "edit") yield* edit(drawAction());
    else if (kind === "rival") {
      yield { ...this.act(other, drawAction()), ...(repetition % 2 === 1 && { seed: random.below(2 ** 25) }) };
      yield* this.sync(other, DELIVER_ALL_MESSAGES);
    } else {
      if (kind === "restart") yield { event: "restart", region: REGION_IDS[subject.index]! };
      if (inFlight !== undefined)
        yield {
          event: "drop",
          id: ++this.lastId,
          ...network.name(inFlight),
          ...(kind === "gateway error" && { hasGatewayError: true }),
        };
    }
  }

  /** Edits an item while a sync brings another replica's change to the same item. */
  private *editDuringPull(action: string, message: number, repetition: number): Generator<RecordedStep, void> {
    const { replicas, application } = this.execution.devices;
    const { actions } = application;
    // The replicas swap roles in each repetition, because their ids may decide which of them wins a conflict.
    const [editor, rival] = [replicas[(repetition + 1) % replicas.length]!, replicas[repetition % replicas.length]!];
    const rivalAction = actions[(actions.indexOf(action) + Math.floor(repetition / 2)) % actions.length]!;
    yield this.actWithNewValue(rival, rivalAction, Math.floor(repetition / 2));
    yield* this.sync(rival, 0);
    // Finish any sync that the editor has already started, since polling replicas start simultaneously. The tested sync
    // must begin after the rival's change reaches the server.
    if (editor.isSyncing) yield* this.sync(editor, DELIVER_ALL_MESSAGES);
    yield* this.sync(rival, DELIVER_ALL_MESSAGES);
    yield* this.sync(editor, message);
    yield this.actWithNewValue(editor, action, Math.floor(repetition / 2));
  }

  /**
   * Lets one replica get several edits ahead, and another write once it has received them. That write is lost if
   * receiving does not raise the writer's logical clock.
   */
  private *writeFromBehind(action: string, deliveries: number, repetition: number): Generator<RecordedStep, void> {
    const { subject, other, execution } = this;
    const { actions, profile } = execution.devices.application;
    const lead = LEADS[repetition % LEADS.length]!;
    // Every other repetition gets ahead with the action that creates data, because an action that removes data cannot
    // be repeated.
    for (let edit = 0; edit < lead; edit++)
      yield this.actWithNewValue(subject, repetition % 2 === 0 ? action : actions[0]!, 0);
    // Real edits take time. Without it, a clock that adds 1 ms for each edit would be ahead of every wall clock.
    if (profile?.readsClock) yield makeWaitStep(++this.lastId, lead + 1);
    if (deliveries === DELIVER_ALL_MESSAGES) yield makeFullSyncStep(++this.lastId);
    else {
      yield* this.sync(subject, DELIVER_ALL_MESSAGES);
      yield* this.sync(other, deliveries);
    }
    // The counter of a hybrid logical clock decides only while the wall clock lags.
    if (profile?.readsClock && repetition >= 2) yield this.stepClock(other, -CLOCK_LAG_CHOICES_MS[1]!);
    yield this.actWithNewValue(other, action, 0);
  }

  /**
   * Sends an edit each way while one clock is as far off as the application declares, to show a drift guard that is too
   * narrow.
   */
  private *editAtSkewLimit(action: string, direction: 1 | -1): Generator<RecordedStep, void> {
    const { maxClockSkewMs } = this.execution.devices.application.definition;
    yield this.stepClock(this.subject, direction * (maxClockSkewMs! - SKEW_MARGIN_MS));
    for (const device of [this.subject, this.other]) {
      yield this.actWithNewValue(device, action, 0);
      yield makeFullSyncStep(++this.lastId);
    }
  }

  /** Builds a step that moves a replica's wall clock by `ms`, or as far as `maxClockSkewMs` allows. */
  private stepClock({ index }: Device, ms: number): RecordedStep {
    const { maxClockSkewMs = Number.POSITIVE_INFINITY } = this.execution.devices.application.definition;
    const allowedMs = Math.floor(Math.min(Math.abs(ms), maxClockSkewMs));
    return { event: "clock", region: REGION_IDS[index]!, ms: Math.sign(ms) * allowedMs };
  }

  /**
   * Builds an action step whose value differs from that action's last two runs. The replica already shows one of those,
   * so rewriting it would be a no-op.
   */
  private actWithNewValue(device: Device, name: string, repetition: number): ActionStep {
    const [previous, earlier] = this.execution.history.records.filter(({ step }) => step.name === name).reverse();
    const picks = pickAnotherValue(previous?.choices, repetition);
    // The action's last random argument must differ from that of both earlier runs. `pickAnotherValue` tends to
    // alternate between choices 0 and 1, so fall back to choice 2 if it returns an earlier one.
    const isRepeat = picks.length > 0 && picks.at(-1)!.index === earlier?.choices.made.at(-1)?.index;
    return { ...this.act(device, name), picks: isRepeat ? picks.with(-1, { index: 2 }) : picks };
  }

  private *overwriteWithLaggingClock(action: string, repetition: number): Generator<RecordedStep, void> {
    const { subject, other, execution } = this;
    const { maxClockSkewMs } = execution.devices.application.definition;
    const lagsMs = [...CLOCK_LAG_CHOICES_MS, ...(maxClockSkewMs === undefined ? [] : [maxClockSkewMs])];
    const lagMs = lagsMs.at(-1 - (repetition % lagsMs.length))!;
    yield this.actWithNewValue(other, action, repetition);
    yield makeFullSyncStep(++this.lastId);
    yield this.stepClock(subject, -lagMs);
    yield {
      ...this.act(subject, action),
      picks: pickAnotherValue(execution.history.records.at(-1)?.choices, repetition),
    };
  }

  private *stayOffline(action: string, repetition: number): Generator<RecordedStep, void> {
    const { subject, other } = this;
    yield this.act(repetition % 2 === 0 ? other : subject, action);
    const region = REGION_IDS[subject.index]!;
    // Only the first two repetitions simulate a full day without skipping timers (`hasPunctualDay`), because that is
    // slow.
    yield {
      event: "absence",
      id: ++this.lastId,
      region,
      ms: ABSENCE_CHOICES_MS.at(-1)!,
      hasPunctualDay: repetition < 2,
    };
    yield* this.sync(subject, DELIVER_ALL_MESSAGES);
  }

  private *editInSameMillisecond(action: string, repetition: number): Generator<RecordedStep, void> {
    yield this.act(this.subject, action);
    const picks = pickAnotherValue(this.execution.history.records.at(-1)?.choices, repetition);
    yield { ...this.act(this.other, action), picks };
  }

  /** Lets two replicas change one of several items concurrently, in the same way or with another value. */
  private *editSameItem(action: string, repetition: number): Generator<RecordedStep, void> {
    const { subject, other, execution } = this;
    // A move needs a list with other items.
    for (let left = 2; left > 0; left--)
      yield this.actWithNewValue(subject, execution.devices.application.actions[0]!, 0);
    yield makeFullSyncStep(++this.lastId);
    yield this.act(subject, action);
    const picks = repetition % 2 === 0 ? [] : pickAnotherValue(execution.history.records.at(-1)?.choices, repetition);
    yield { ...this.act(other, action), picks };
  }

  private *editTwiceOffline(action: string, repetition: number): Generator<RecordedStep, void> {
    const { actions } = this.execution.devices.application;
    yield* this.actOffline([action, actions[(actions.indexOf(action) + repetition) % actions.length]!]);
    yield* this.sync(this.subject, DELIVER_ALL_MESSAGES);
  }

  /** Keeps a running device offline long enough to exhaust an application's retry or reconnect limit. */
  private *outlastRetries(action: string): Generator<RecordedStep, void> {
    const steps = this.actOffline([action]);
    const heal = steps.pop()!;
    yield* steps;
    const inFlight = this.execution.devices.findMessageOf(this.subject);
    if (inFlight !== undefined)
      yield { event: "drop", id: ++this.lastId, ...this.execution.devices.network.name(inFlight) };
    for (const ms of OUTAGE_WAITS_MS) yield makeWaitStep(++this.lastId, ms);
    yield heal;
  }

  /**
   * Restarts a replica and then edits, to expose an in-memory counter that resets and reuses an earlier change's id.
   */
  private *editAfterRestart(action: string): Generator<RecordedStep, void> {
    yield { event: "restart", region: REGION_IDS[this.subject.index]! };
    yield this.act(this.subject, action);
  }

  private actOffline(names: readonly string[]): RecordedStep[] {
    const link = { region: REGION_IDS[this.subject.index]!, to: REGION_IDS[0]! };
    return [
      { event: "cut", ...link },
      ...names.map((name) => this.act(this.subject, name)),
      { event: "heal", ...link },
    ];
  }

  private act({ index }: Device, name: string): ActionStep {
    return { event: "action", id: ++this.lastId, region: REGION_IDS[index]!, name, seed: this.seed, picks: [] };
  }

  /**
   * Starts a sync, or waits for the application to start one, and delivers up to `deliveries` of the sync's messages.
   */
  private *sync(device: Device, deliveries: number): Generator<RecordedStep, void> {
    const { time, world, application } = this.execution.devices;
    const syncsItself = !application.definition.sync && !application.transfer;
    for (
      let left = MAX_TIMERS_BEFORE_SYNC;
      syncsItself && left > 0 && this.execution.devices.findMessageOf(device) === undefined;
      left--
    ) {
      const waitMs = Math.ceil(((device.findNextTimer()?.atNs ?? Number.POSITIVE_INFINITY) - time.nowNs) / 1e6);
      if (waitMs <= MAX_WAIT_FOR_SYNC_MS) yield makeWaitStep(++this.lastId, Math.max(1, waitMs));
    }
    // If no sync has started, an unrelated short timer may have ended the waits above. Wait until the device sends a
    // message instead.
    const isSilent = syncsItself && this.execution.devices.findMessageOf(device) === undefined;
    if (isSilent && device.findNextTimer())
      yield {
        event: "wait",
        id: ++this.lastId,
        region: REGION_IDS[device.index]!,
        ms: MAX_WAIT_FOR_SYNC_MS,
        endsAtMessage: true,
      };
    const peer = world.hasServer ? 0 : (device === this.subject ? this.other : this.subject).index;
    yield { event: "sync", id: ++this.lastId, region: REGION_IDS[device.index]!, to: REGION_IDS[peer]!, deliveries };
  }
}

/**
 * Returns an earlier action's random arguments with the last one changed. The last is usually the value to write, and
 * writing the same value again would hide a lost write. If the action has only one argument, it may instead select the
 * item to edit, so it is changed only when `repetition` is even.
 */
function pickAnotherValue(choices: ArgumentPicker | undefined, repetition: number): RecordedChoice[] {
  if (!choices || choices.fresh.length > 0 || choices.made.length <= repetition % 2) return [];
  const { index = 0 } = choices.made.at(-1)!;
  return choices.made.with(-1, { index: index > 0 ? index - 1 : 1 });
}
