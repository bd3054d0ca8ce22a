// Drives the replicas of a `defineReplicas` application through the long run.

import { Random } from "../../core/random-stream.ts";
import { CHANGE_KINDS, type ChangeKind } from "../../results/converge-costs.ts";
import { sum } from "../../statistics/sums.ts";
import { findOfflineDeadlineNs, whileOffline } from "../replicas/absence.ts";
import { canRestartReplicas, findResizingActions, MIN_ITEM_BYTES } from "../replicas/application.ts";
import { listWrittenValues } from "../replicas/copy.ts";
import type { Device } from "../replicas/device.ts";
import { ScheduleExecution } from "../replicas/execution.ts";
import { checkFinalState, deliverPendingMessages, runSyncRound, syncAsAtTheEnd } from "../replicas/full-sync.ts";
import { runWithReplicas } from "../replicas/run-schedule.ts";
import type { Frame, HttpMessage } from "../replicas/runtime.ts";
import { START_MS } from "../schedule/schedule.ts";
import { REGION_IDS } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { measureDevice } from "./application-state.ts";
import { countBytes } from "./bytes.ts";
import { LongRunFailure, type MeasuredReplicas, type RepeatableAction } from "./measured-replicas.ts";

/** The view stays near the size of this many added items. */
const STEADY_ITEMS = 50;
/** All ids have five digits, so that the unique values are equally long. */
const FIRST_ACTION_ID = 10_000;
const MINUTE_NS = 60e9;
/** Idle replicas get a minute to finish their work, and are then watched for ten. */
const IDLE_MINUTES = { before: 1, counted: 10 };
/** With very short timers, the count stops early and covers less time. */
const MAX_IDLE_EVENTS = 2_000;

export async function withApplicationReplicas<Value>(
  world: World,
  checkTime: () => void,
  work: (replicas: MeasuredReplicas) => Promise<Value>,
): Promise<Value> {
  let value: Value | undefined;
  world.begin({ pool: world.poolNumber(0), finishBits: 0, randomSeed: 0, startMs: START_MS }, 0, false);
  await runWithReplicas(new ScheduleExecution(world, undefined), async (execution) => {
    execution.singleWriter.disable();
    execution.sendsOnlyNews = true;
    value = await work(new ApplicationReplicas(execution, checkTime));
  });
  if (world.failure) throw new LongRunFailure(world.failure);
  return value!;
}

class ApplicationReplicas implements MeasuredReplicas {
  readonly count: number;
  readonly countedTraffic: string;
  readonly backlogKinds: readonly ChangeKind[];
  readonly countIdleMessagesPerMinute?: () => Promise<number | undefined>;
  private readonly execution: ScheduleExecution;
  private readonly checkTime: () => void;
  /** Only its views show when an application that syncs by its own timers has finished a round. */
  private readonly needsViews: boolean;
  private readonly random = new Random().seed(0, 0);
  private readonly addingAction: string;
  private lastId = FIRST_ACTION_ID;
  private steadyViewBytes: number | undefined;
  /** The size of the last view that was read, plus the expected effects of the actions since then. */
  private viewBytes = 0;
  private deadlineNs: number | undefined;

  constructor(execution: ScheduleExecution, checkTime: () => void) {
    const { replicas, application } = execution.devices;
    const { transfer, actions } = application;
    this.execution = execution;
    this.checkTime = checkTime;
    this.count = replicas.length;
    this.addingAction = findResizingActions(application).add ?? actions[0]!;
    this.needsViews = !application.definition.sync && !transfer && application.profile!.hasTimers;
    // A view after each message would make any merge look quadratic, so such an application's merges are not timed.
    const timedKinds = this.needsViews ? [] : CHANGE_KINDS;
    this.backlogKinds = timedKinds.filter((kind) => actions.some((name) => this.kindOf(name) === kind));
    const transferred = transfer?.library ? "the changes that the receiver lacks" : "the results of state()";
    this.countedTraffic = transfer ? transferred : "messages, requests and responses, without headers";
    if (!transfer) this.countIdleMessagesPerMinute = () => this.watchIdleReplicas();
  }

  async act(replica: number): Promise<void> {
    const { actions } = this.execution.devices.application;
    this.steadyViewBytes ??= this.viewBytes + STEADY_ITEMS * this.growthOf(this.addingAction);
    const unwanted = this.viewBytes > this.steadyViewBytes ? 1 : -1;
    const wanted = actions.filter((name) => Math.sign(this.growthOf(name)) !== unwanted);
    const names = wanted.length > 0 ? wanted : actions;
    const name = names[this.random.below(names.length)]!;
    this.viewBytes += this.growthOf(name);
    await this.withoutViews(() => this.runAction(this.execution.devices.replicas[replica]!, name));
  }

  listEdits(): (() => Promise<void>)[] {
    const { replicas, application } = this.execution.devices;
    return application.actions.map((name) => () => this.runAction(replicas[0]!, name));
  }

  listActions(): RepeatableAction[] {
    const { replicas, application } = this.execution.devices;
    return application.actions.map((name) => ({
      name: `${name}()`,
      kind: this.kindOf(name),
      run: (replica) => this.withoutViews(() => this.runAction(replicas[replica]!, name)),
    }));
  }

  async makeBacklog(kind: ChangeKind, count: number): Promise<void> {
    const { replicas, application } = this.execution.devices;
    // A second removal may clear all items, and leave none for the first.
    const { remove } = findResizingActions(application);
    const ofKind = application.actions.filter((name) => this.kindOf(name) === kind);
    const names = kind === "removals" && ofKind.includes(remove!) ? [remove!] : ofKind;
    const change = async () => {
      for (let turn = 0; turn < count; turn++) await this.runAction(replicas[0]!, names[turn % names.length]!);
    };
    await this.agree();
    await this.withoutViews(() => (this.count > 1 ? whileOffline(this.execution, replicas.at(-1)!, change) : change()));
  }

  async sync(isLarge = false): Promise<void> {
    const round = () => runSyncRound(this.execution, this.deadlineNs);
    this.checkTime();
    await (isLarge && !this.needsViews ? this.withoutViews(round) : round());
  }

  async readViews(): Promise<unknown[]> {
    await this.execution.settle();
    const views = this.execution.devices.onlineReplicas.map(({ view }) => view);
    this.viewBytes = countBytes(views[0]);
    return views;
  }

  async readWrittenValues(): Promise<Set<unknown>> {
    await this.execution.settle();
    return new Set(listWrittenValues(this.execution.devices.replicas[0]!.view));
  }

  async whileOffline(work: () => Promise<void>): Promise<void> {
    const { execution } = this;
    this.deadlineNs = findOfflineDeadlineNs(execution);
    await whileOffline(execution, execution.devices.replicas.at(-1)!, work);
    this.deadlineNs = undefined;
    await this.sync(true);
    await this.agree();
  }

  async agree(): Promise<void> {
    await this.execution.settle();
    await syncAsAtTheEnd(this.execution);
    await this.readViews();
  }

  async measureState(): ReturnType<MeasuredReplicas["measureState"]> {
    const { devices, world } = this.execution;
    const state = await measureDevice(devices, devices.replicas[0]!);
    return { state, server: world.hasServer ? await measureDevice(devices, devices.all[0]!) : undefined };
  }

  async countSentBytes(work: () => Promise<unknown>): Promise<number> {
    const first = this.execution.world.mail.count;
    await work();
    return this.countBytesSince(first);
  }

  async restart(): Promise<void> {
    const { replicas, application } = this.execution.devices;
    // A library's document sends only news here, which is unsafe after a restart.
    if (!canRestartReplicas(application) || application.transfer?.library) return;
    await this.execution.perform({ event: "restart", region: REGION_IDS[replicas[0]!.index]! });
  }

  async finish(): Promise<number | undefined> {
    const { execution } = this;
    const { mail } = execution.world;
    const [joiner, first] = [execution.devices.all.length, mail.count];
    await checkFinalState(execution);
    // If Holdfast transfers the data, a new replica simply gets the state.
    if (execution.devices.all.length === joiner || execution.devices.application.transfer) return undefined;
    return this.countBytesSince(first, (message) => mail.to[message] === joiner);
  }

  private growthOf(action: string): number {
    return this.execution.devices.application.profile!.viewGrowthBytes[action] ?? 0;
  }

  private kindOf(action: string): ChangeKind {
    const { remove } = findResizingActions(this.execution.devices.application);
    if (action === this.addingAction || this.growthOf(action) >= MIN_ITEM_BYTES) return "additions";
    return action === remove || this.growthOf(action) <= -MIN_ITEM_BYTES ? "removals" : "edits";
  }

  private async runAction(device: Device, name: string): Promise<void> {
    const { execution } = this;
    const id = ++this.lastId;
    this.checkTime();
    const seed = 2 * this.random.below(2 ** 24);
    await execution.perform({ event: "action", id, region: REGION_IDS[device.index]!, name, seed, picks: [] });
    if (device.hasPendingCall("action")) await deliverPendingMessages(execution);
    execution.moveClocks(1);
  }

  private async withoutViews(work: () => Promise<void>): Promise<void> {
    this.execution.skipsViews = true;
    await work();
    this.execution.skipsViews = false;
  }

  private async watchIdleReplicas(): Promise<number | undefined> {
    const { time } = this.execution.devices;
    const { mail } = this.execution.world;
    await this.letTimePass(IDLE_MINUTES.before);
    const [first, startNs] = [mail.count, time.nowNs];
    await this.letTimePass(IDLE_MINUTES.counted);
    const minutes = (time.nowNs - startNs) / MINUTE_NS;
    return minutes > 0 ? (mail.count - first) / minutes : undefined;
  }

  private async letTimePass(minutes: number): Promise<void> {
    const { execution } = this;
    const { time } = execution.devices;
    const { mail } = execution.world;
    const [endNs, first] = [time.nowNs + minutes * MINUTE_NS, mail.count];
    await this.withoutViews(async () => {
      for (let timers = 0; time.nowNs < endNs && timers + mail.count - first < MAX_IDLE_EVENTS; timers++) {
        this.checkTime();
        await time.advanceTo(Math.min(endNs, time.nextTimerNs()));
        await deliverPendingMessages(execution);
      }
    });
    await execution.settle();
  }

  private countBytesSince(first: number, isCounted = (_message: number) => true): number {
    const { world, devices } = this.execution;
    let bytes = 0;
    for (let message = first; message < world.mail.count; message++) {
      if (!isCounted(message)) continue;
      const { kind, body, request } = devices.network.open(message);
      if (kind === "frame") bytes += countBytes((body as Frame & { data?: unknown }).data);
      else if (request?.http)
        bytes += (body as HttpMessage).body.length + (kind === "request" ? request.http.url.length : 0);
      // A library's changes are a list of byte arrays, which need no separators.
      else if (devices.application.transfer?.library) bytes += sum([body].flat(), countBytes);
      else bytes += countBytes(body);
    }
    return bytes;
  }
}
