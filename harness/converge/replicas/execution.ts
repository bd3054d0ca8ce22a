// Executes one schedule (a test case of actions, syncs and faults) on a `defineReplicas` application.
// `ScheduleExecution` owns the schedule's replicas (`DeviceCluster`), its record of user actions (`ActionHistory`), and
// the check for reverted writes (`SingleWriterCheck`).
//
// run-schedule.ts drives it: `begin` starts the replicas, and `perform` runs each step. Steps call `settle`, which runs
// the pending application code in virtual time, then reads and checks the views that may have changed. After the last
// step, full-sync.ts syncs all replicas and checks that they converge. The first failure is stored in `World.failure`,
// and aborts the schedule.
import { formatDurationMs } from "../../core/config/units.ts";
import { KIND } from "../schedule/schedule.ts";
import { same, show } from "../values.ts";
import { SITUATION } from "../world/coverage.ts";
import { EVENTS, overtakes } from "../world/events.ts";
import { placeInFlight } from "../world/messages.ts";
import { type RecordedStep, StaleStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { copyMessage, copyView } from "./copy.ts";
import type { ApplicationCall, Device } from "./device.ts";
import { ABORT_SCHEDULE_ERROR, DeviceCluster, type LoadFunctionName, SHORT_TIMER_NS } from "./devices.ts";
import { ActionHistory, type ActionRecord, hasChangedLocalView } from "./history.ts";
import { moveWallClocks } from "./latency.ts";
import { ArgumentPicker, NOTHING_TO_PICK_ERROR } from "./pick.ts";
import { SingleWriterCheck } from "./single-writer.ts";
import { StaleStateCheck } from "./stale-state.ts";
import type { StepLog } from "./step-log.ts";
import type { ActionStep, CallDuringDelivery, ConcurrentCall } from "./steps.ts";
import { andThen } from "./transfers.ts";

/**
 * A step that lets time pass stops after firing this many timers, so that a short `setInterval` cannot use up the time
 * budget.
 */
const MAX_TIMERS_FIRED_PER_WAIT = 100;
/**
 * The most timers to fire while waiting for a replica to send a message. That is enough for a minute of animation
 * frames on each of five devices.
 */
const MAX_TIMERS_BEFORE_MESSAGE = 20_000;
/**
 * To race two messages, the second is delivered while the first one's handler awaits a timer. Only timers that are due
 * within this time are considered.
 */
const MAX_HANDLER_WAIT_NS = 1e9;

/** Devices start this far apart, because some libraries derive their ids from the start time. */
const DEVICE_START_GAP_MS = 1_003;
/**
 * Before a device restarts, its timers that are due within this time fire, so that a debounced save reaches the
 * storage.
 */
const SAVE_DELAY_NS = 2.1e9;

export class ScheduleExecution {
  readonly world: World;
  readonly devices: DeviceCluster;
  readonly singleWriter: SingleWriterCheck;
  readonly staleStates = new StaleStateCheck(this);
  readonly history = new ActionHistory();
  /** The names of the actions and faults that have occurred so far in this schedule. */
  readonly used = new Set<string>();
  /**
   * The regions that have run an action (`writers`), and whether any action began during another call
   * (`hasActedWhileBusy`).
   */
  readonly writers = new Set<number>();
  hasActedWhileBusy = false;
  /** The step that is being executed, in the form that is stored for replay. */
  step: RecordedStep | undefined;
  actions = 0;
  /**
   * The steps so far that were not no-ops. Each lists the replicas that were in the middle of a sync when the step
   * began.
   */
  readonly trail: { step: RecordedStep; syncing: readonly Device[] }[] = [];
  /** The total time that replicas have spent in long offline periods during this schedule. */
  absenceMs = 0;
  /** True if the last day of a long offline period was simulated without skipping timers, so that daily jobs ran. */
  hadPunctualDay = false;
  /** The number of times that any replica's view has changed, to detect when syncing makes no more progress. */
  changes = 0;
  /**
   * The wall clock time at which any replica's visible data last changed, used to measure how long convergence takes.
   */
  changedAtMs = 0;
  /**
   * True while the final state is checked, after all replicas have synced. A failure at that point is not attributed to
   * any step.
   */
  isIdle = false;
  /**
   * The `performance.now()` time at which to abandon this schedule. An abandoned schedule does not count as tested. The
   * schedule's baseline reruns share this object.
   */
  deadline: { atMs: number; wasMissed: boolean } | undefined;
  /** True during a large backlog, in which the views are not read. */
  skipsViews = false;
  /** True if a library's document sends only what its receiver lacks, which is safe only without restarts. */
  sendsOnlyNews = false;
  /** The unique values that a backlog removed while a replica was offline. They must not come back. */
  removedValues: ReadonlySet<string> = new Set();
  private readonly role: "judged" | "baseline";
  /** The earliest time to which any replica's wall clock has been set, including by injected clock jumps. */
  private earliestMs: number;
  /**
   * The number of timers that the current step may still fire. Undefined means all that are due within SHORT_TIMER_NS.
   */
  private timersLeft: number | undefined;
  private hasLimitedTimers = false;
  private backup: { saved: unknown } | undefined;

  /**
   * @param role "baseline" for a run that only computes the expected results for another run, so that its own results
   * are not checked
   */
  constructor(world: World, stepLog: StepLog | undefined, role: "judged" | "baseline" = "judged") {
    this.world = world;
    this.role = role;
    this.earliestMs = world.startMs;
    this.devices = new DeviceCluster(world, stepLog, role);
    this.singleWriter = new SingleWriterCheck(world);
    this.devices.onConnectionFault = () => this.history.noteLoss();
    if (role === "baseline") this.singleWriter.disable();
  }

  /** An upper bound on the difference between any two wall clock readings in this execution. */
  get clockSpanMs(): number {
    const latestMs = Math.max(this.world.latestMs, ...this.world.regions.map(({ clock }) => clock.ms));
    return Math.ceil(latestMs + this.devices.time.nowMs - this.earliestMs);
  }

  moveClocks(ms: number): void {
    moveWallClocks(this.world, ms);
    this.devices.latency?.beginMillisecond();
  }

  /**
   * Calls `view()` on every replica again. After a clock change, time-dependent data can differ even though no replica
   * code has run.
   */
  readViews(): Promise<true> {
    for (const { process } of this.devices.replicas) process.hasRun = true;
    return this.settle();
  }

  async begin(): Promise<void> {
    for (const { index } of this.world.regions) await this.boot(index);
    await this.settle();
  }

  boot(index: number, from?: { saved: unknown; member: LoadFunctionName }): Promise<Device> {
    if (this.devices.application.definition.environment) this.moveClocks(DEVICE_START_GAP_MS);
    return this.devices.boot(index, from);
  }

  async healLinks(): Promise<void> {
    const { world, devices } = this;
    world.links.healAll();
    if (devices.replicas.every(({ isConnected }) => isConnected)) return;
    devices.announceLinks();
    await this.settle();
  }

  abortIfOverdue(): void {
    if (this.deadline === undefined || performance.now() < this.deadline.atMs) return;
    this.deadline.wasMissed = true;
    throw ABORT_SCHEDULE_ERROR;
  }

  /** Records that all replicas have synced. */
  recordFullSync(): void {
    const { time, replicas, application } = this.devices;
    const cause = this.history.findOnlyCause(replicas[0]!.view, application.profile?.initialData?.view);
    if (cause) this.world.coverage.visibleActions.add(cause.step.name);
    this.history.recordFullSync(replicas[0]!.view, (act) => time.listTimers().length > 0 && !this.isSettledNoOp(act));
  }

  /**
   * Whether an action that changed nothing is really a no-op, and not a write deferred to a pending timer. That
   * requires:
   * - Another call of the same action has taken effect immediately.
   * - This call has started no timer.
   * - Holdfast starts the syncs. Otherwise a timer could still upload a change that the view does not show.
   */
  private isSettledNoOp({ step, hasStartedTimer }: ActionRecord): boolean {
    const { definition, transfer } = this.devices.application;
    const isImmediate = this.history.records.some((act) => act.step.name === step.name && hasChangedLocalView(act));
    return isImmediate && !hasStartedTimer && !!(definition.sync ?? transfer);
  }

  beginStep(step: RecordedStep): void {
    this.step = step;
    if ("id" in step) this.devices.time.stepId = step.id;
  }

  /**
   * Performs one step. Full syncs, backlogs and long offline periods are handled by `performStep` instead. Returns
   * false if the step was a no-op.
   * @throws StaleStep if the step uses an action or option that the application no longer has
   */
  perform(step: RecordedStep): boolean | Promise<boolean> {
    this.beginStep(step);
    const maxTimers = "maxTimers" in step ? step.maxTimers : undefined;
    return maxTimers === undefined ? this.dispatch(step) : this.performWithTimerLimit(step, maxTimers);
  }

  private async performWithTimerLimit(step: RecordedStep, maxTimers: number): Promise<boolean> {
    this.timersLeft = maxTimers;
    this.hasLimitedTimers = true;
    let hadEffect = await this.dispatch(step);
    while (await this.fireShortTimer()) hadEffect = true;
    this.timersLeft = undefined;
    return hadEffect;
  }

  /**
   * Fires the next timer if it is due within SHORT_TIMER_NS. Returns false if none is, or if the step has reached its
   * timer limit.
   */
  private async fireShortTimer(): Promise<boolean> {
    const { time, all, stepLog } = this.devices;
    const atNs = time.nextTimerNs();
    if (!this.timersLeft || atNs > time.nowNs + SHORT_TIMER_NS) return false;
    this.timersLeft--;
    const owner = stepLog && all.find((device) => device.findNextTimer()?.atNs === atNs);
    if (owner) stepLog.addStep("timer", owner.index, `a timer of ${owner.id} fires`);
    await time.advanceTo(atNs);
    return await this.settle();
  }

  private dispatch(step: RecordedStep): boolean | Promise<boolean> {
    switch (step.event) {
      case "action":
        return this.act(step);
      case "sync":
        return this.syncAndDeliver(this.find(step.region), this.find(step.to), step.deliveries);
      case "arrive":
      case "repeat":
      case "drop":
        return this.moveMessage(step);
      case "backup":
        return this.backUpServer();
      case "restore":
        return this.restoreServer();
      case "wait":
        return this.wait(step.ms, step.endsAtMessage ? this.find(step.region) : undefined);
      case "clock":
        return this.stepClock(this.find(step.region), step.ms);
      case "cut":
      case "heal":
        return this.setLink(step.event, this.find(step.region), this.find(step.to));
      case "restart":
        return this.restart(this.find(step.region));
      default:
        return this.refuse("it was recorded with an adapter, but the file uses defineReplicas");
    }
  }

  /**
   * Runs the scheduled application calls, then calls `view()` and `check()` on each replica whose state may have
   * changed.
   */
  async settle(): Promise<true> {
    const { devices, world } = this;
    const { definition } = devices.application;
    this.abortIfOverdue();
    await (this.timersLeft === undefined ? devices.settle() : devices.time.advanceTo(devices.time.nowNs));
    for (const device of devices.onlineReplicas) {
      if (world.failure) throw ABORT_SCHEDULE_ERROR;
      // Do not call `view()` on a replica with an unfinished call. `view()` may wait for a lock held by that call,
      // which would end the race under test early.
      if (!device.process.hasRun || device.isBusy || this.skipsViews) continue;
      const read = () => this.readView(device);
      const mayFinishSync = world.hasServer && world.mail.inFlightCount > 0;
      const outcome = mayFinishSync
        ? await devices.callBesideSync(device, "view", read)
        : { result: await devices.callAndWait(device, "view", read) };
      if (outcome === undefined) continue;
      const view = outcome.result;
      const isNew = !device.hasView || !same(view, device.view);
      if (isNew && device.hasView) this.noteChange();
      device.view = view;
      device.hasView = true;
      this.history.noteView(device, isNew);
      devices.stepLog?.noteView(device.index, device.id, view);
      if (isNew && definition.check && this.role === "judged") await this.check(device);
      device.process.hasRun = false;
      this.singleWriter.judgeView(device);
    }
    if (world.failure) throw ABORT_SCHEDULE_ERROR;
    return true;
  }

  /** Starts a sync from `device` to `peer`: sends the replica's state, or calls the application's own `sync`. */
  async sync(device: Device, peer: Device): Promise<boolean> {
    const { devices } = this;
    const { transfer } = devices.application;
    if (transfer === undefined) {
      if (!this.canSync(device)) return false;
      device.start(this.prepareSync(device, peer));
      return await this.settle();
    }
    devices.stepLog?.addStep("send", device.index, `${device.id} sends m${this.world.mail.count} to ${peer.id}`);
    const encoders = (this.sendsOnlyNews && transfer.library) || transfer;
    const since = encoders.version && (await this.read(peer, () => encoders.version!(peer.app)));
    const body = await this.read(device, () => encoders.read(device.app, since));
    devices.post(device.index, peer.index, { kind: "state", body, shown: device.view });
    return true;
  }

  deliver(message: number): Promise<true> {
    const device = this.devices.receiverOf(message);
    this.noteOpenCall(device);
    const judgeMerge = this.staleStates.beginArrival(message, device);
    device.start(this.devices.prepareArrival(message));
    return judgeMerge ? this.settle().then(judgeMerge) : this.settle();
  }

  /**
   * Reads a replica's state in order to send it. Exporting a Yjs, Automerge or Loro document changes nothing, so
   * `view()` need not be called again afterwards.
   */
  private async read(device: Device, run: () => unknown): Promise<unknown> {
    const { hasRun } = device.process;
    const result = await this.devices.callAndWait(device, "state", run);
    if (this.devices.application.transfer!.isOpaque && !this.devices.time.hadTimers) device.process.hasRun = hasRun;
    return result;
  }

  private noteChange(): void {
    this.changes++;
    this.changedAtMs = this.devices.all[0]!.process.wallMs();
    if (this.actions === 0 || this.world.hasChanged) return;
    // Record that the test changed data, since a test without changes proves nothing. Receiving the server's seed data
    // does not count.
    this.world.hasChanged =
      this.devices.application.profile?.initialData === undefined ||
      ["action", "backlog"].includes(this.step?.event ?? "");
  }

  private readView({ app }: Device): unknown {
    return andThen(this.devices.application.definition.view(app), copyView);
  }

  private async check(device: Device): Promise<void> {
    const { devices, world } = this;
    // The user's `check` gets a copy of the view, because it may modify its argument, for example by sorting it.
    const result = await devices.callAndWait(device, "check", () =>
      devices.application.definition.check!(copyView(device.view), device.app),
    );
    if (result === false)
      world.fail("VIEW-CHECK", device.index, "check() passes", `check() returned false for ${show(device.view)}`);
  }

  /**
   * Runs one of the user's actions. To repeat an earlier run of the action, pass that run's random choices as
   * `original`.
   */
  async act(step: ActionStep, original?: ArgumentPicker): Promise<boolean> {
    const { devices, singleWriter, world, history } = this;
    const { definition, actions } = devices.application;
    if (!actions.includes(step.name)) this.refuse(`there is no action "${step.name}"`);
    const device = this.find(step.region);
    const action = definition.actions[step.name]!;
    const recordsItemNames = devices.stepLog !== undefined || (this.role === "judged" && history.isSequential);
    const choices = new ArgumentPicker(step, action, recordsItemNames, original);
    if (world.options.separatesActions) this.moveClocks(1);
    devices.latency?.beforeCall(device.index);
    const act = history.begin(step, device, choices);
    const { lostRequests, answeredRequests } = device;
    const end = (outcome: "returned" | "rejected", result: unknown) => {
      act.outcome = outcome;
      act.result = result;
      act.isAnswered = device.answeredRequests > answeredRequests;
      // Whether the action took effect is unknown if one of its requests was lost, or if a fault hit it and the server
      // never responded.
      act.isIndeterminate = device.lostRequests > lostRequests || (act.isIndeterminate && !act.isAnswered);
    };
    if (devices.stepLog) this.step = { ...step, picks: choices.made };
    const number = ++this.actions;
    const isOverlapped = (step.beside !== undefined || device.isBusy) && !device.hasPendingCall("action");
    const readIntermediateView = () =>
      andThen(this.readView(device), (view) => {
        if (this.actions === number) singleWriter.recordIntermediateView(view, choices.fresh);
      });
    const run = () => action.call(definition.actions, device.app, choices.pick);
    const runAndRead = () => andThen(run(), (result) => andThen(readIntermediateView(), () => result));
    const prepare = (): ApplicationCall => {
      const stepLog = this.skipsViews ? undefined : devices.stepLog;
      const logged = stepLog?.addStep("operation", device.index, () => `${device.id}: ${choices.describe()}`);
      return {
        name: step.name,
        role: "action",
        run: isOverlapped && singleWriter.isEnabled ? runAndRead : run,
        async repeat(app) {
          const { pick } = new ArgumentPicker({ ...step, picks: choices.made }, action, false);
          try {
            await action.call(definition.actions, app, pick);
          } catch (error) {
            if (error !== NOTHING_TO_PICK_ERROR) throw error;
          }
        },
        onResult(result) {
          end("returned", result);
          world.coverage.actions.add(step.name);
        },
        onError: (error) => (error === NOTHING_TO_PICK_ERROR ? history.forget(act) : end("rejected", error)),
        isExpectedError(error) {
          if (logged && error === NOTHING_TO_PICK_ERROR) logged.refused = "there is nothing to pick from";
          return error === NOTHING_TO_PICK_ERROR;
        },
      };
    };
    const changesBefore = this.changes;
    const wasBusy = device.isSyncing || device.isBusy;
    const lastTimer = devices.time.listTimers().at(-1)?.order ?? 0;

    this.used.add(`${step.name}()`);
    this.writers.add(device.index);
    this.hasActedWhileBusy ||= device.isBusy || step.beside !== undefined;
    singleWriter.beginAction(act);
    this.startWithOverlap(device, prepare, step.beside);
    await this.settle();

    // If anything else ran on the replica meanwhile, only the next full sync can show what this action has changed.
    const ranAlone = !step.beside && !wasBusy && device.answeredRequests === answeredRequests;
    if (ranAlone && hasChangedLocalView(act)) world.coverage.visibleActions.add(step.name);
    // After a connection fault, mark unconfirmed actions as having an unknown outcome, because an offline device may
    // drop them or queue them invisibly.
    if (device.hadConnectionFault) history.noteLoss();
    // Disable the check that syncs do not revert writes if the action may be incomplete and left a timer pending, as a
    // debounced write does. A later change of the view could come from that timer instead of a sync.
    const mayBeIncomplete = this.changes === changesBefore || this.timersLeft !== undefined;
    act.hasStartedTimer = (devices.time.listTimers().at(-1)?.order ?? 0) > lastTimer;
    if (mayBeIncomplete && !device.isBusy && act.hasStartedTimer) singleWriter.disable();
    return true;
  }

  /**
   * Starts an application call. If `beside` is set, a second call races with it: a sync, or the delivery of the
   * replica's oldest pending message.
   */
  private startWithOverlap(device: Device, prepare: () => ApplicationCall, beside: ConcurrentCall | undefined): void {
    this.noteOpenCall(device);
    const earlier = beside?.isFirst ? this.prepareOverlappingCall(device, beside.call) : undefined;
    const own = prepare();
    const later = beside && !beside.isFirst ? this.prepareOverlappingCall(device, beside.call) : undefined;
    if (earlier ?? later) this.noteOverlap();
    device.start(earlier ?? own, earlier ? own : later, beside?.turns);
  }

  private noteOpenCall(device: Device): void {
    // Note for the report that two calls ran concurrently on this replica. A call that is merely waiting for a server
    // response does not count.
    if (device.isBusy && device.requests.length === 0) this.used.add("overlap");
  }

  private noteOverlap(): void {
    this.used.add("overlap");
    this.devices.stepLog?.noteOverlap();
  }

  /**
   * Delivers a message, and starts a second call on the receiver while the message handler is suspended at an `await`.
   */
  private async deliverWithOverlap(message: number, { call, turns, timers = 0 }: CallDuringDelivery): Promise<true> {
    const { devices } = this;
    const { time } = devices;
    const device = devices.receiverOf(message);
    const prepareSecond = () => {
      const second = call === "repeat" ? this.prepareDuplicate(message) : this.prepareOverlappingCall(device, call);
      if (second) this.noteOverlap();
      return second;
    };
    this.noteOpenCall(device);
    const first = devices.prepareArrival(message);
    device.start(first, timers === 0 ? prepareSecond() : undefined, turns);
    const endNs = time.nowNs + MAX_HANDLER_WAIT_NS;
    if (timers > 0) await time.advanceTo(time.nowNs);
    for (let left = timers; left > 0 && device.calls.includes(first); left--) {
      const timer = device.findNextTimer();
      if (timer === undefined || timer.atNs > endNs) break;
      if (left === 1) device.startAfter(timer, prepareSecond, turns);
      await time.advanceTo(timer.atNs);
    }
    return await this.settle();
  }

  /** Prepares a duplicate delivery. Returns undefined if the network may not duplicate this kind of message. */
  private prepareDuplicate(message: number): ApplicationCall | undefined {
    const { network } = this.devices;
    const { kind } = network.open(message);
    if (!network.mayRepeat(kind)) return undefined;
    this.used.add(kind === "request" ? "repeated request" : "duplicate");
    return this.devices.prepareArrival(message);
  }

  private prepareOverlappingCall(device: Device, call: ConcurrentCall["call"]): ApplicationCall | undefined {
    const { devices } = this;
    if (call === "sync")
      return this.canSync(device) ? this.prepareSync(device, devices.all[device.index === 0 ? 1 : 0]!) : undefined;
    const message = devices.network
      .listInFlight()
      .find((each) => devices.receiverOf(each) === device && devices.network.canArrive(each));
    return message === undefined ? undefined : devices.prepareArrival(message);
  }

  /**
   * Whether the application's `sync()` can be called on this replica now. Calls never overlap, because few applications
   * support concurrent syncs.
   */
  private canSync(device: Device): boolean {
    return this.devices.application.definition.sync !== undefined && !device.hasPendingCall("sync");
  }

  private prepareSync(device: Device, peer: Device): ApplicationCall {
    const { stepLog, application, latency } = this.devices;
    latency?.beforeCall(device.index);
    stepLog?.addStep("send", device.index, `${device.id}: sync(${this.world.hasServer ? "" : `"${peer.id}"`})`);
    return { name: "sync", role: "sync", run: () => application.definition.sync!(device.app, peer.id) };
  }

  private async syncAndDeliver(device: Device, peer: Device, deliveries: number): Promise<boolean> {
    const { network, application } = this.devices;
    const { mail } = this.world;
    const first = application.transfer ? mail.count : 0;
    let did = await this.sync(device, peer);
    const isEnd = (region: number | undefined) => region === device.index || region === peer.index;
    const tried = new Set<number>();
    const isNext = (message: number) =>
      message >= first &&
      isEnd(mail.from[message]) &&
      isEnd(mail.to[message]) &&
      !tried.has(message) &&
      network.canArrive(message);
    while (tried.size < deliveries) {
      const message = network.listInFlight().find(isNext);
      if (message === undefined && this.timersLeft && (await this.fireShortTimer())) {
        did = true;
        continue;
      }
      if (message === undefined) break;
      tried.add(message);
      did = await this.deliver(message);
    }
    return did;
  }

  private moveMessage(step: Extract<RecordedStep, { sentIn: number }>): boolean | Promise<boolean> {
    const { devices, world } = this;
    const message = devices.network.find(step);
    if (message === undefined) return false;
    const place = placeInFlight(world, message);
    if (step.event === "drop") return this.lose(message, step.hasGatewayError);
    if (place < 0) return step.event === "repeat" && !devices.network.hasExpired(message) && this.repeat(message);
    if (!devices.network.canArrive(message)) return false;
    if (overtakes(world, place)) {
      world.coverage.countSituation(SITUATION.outOfOrder);
      this.used.add("reordering");
    }
    return step.event === "arrive" && step.beside
      ? this.deliverWithOverlap(message, step.beside)
      : this.deliver(message);
  }

  /**
   * Delivers a message again, or delivers a dropped message late. Returns false if the network does not allow that:
   * requests are duplicated only with the `repeatsRequests` option, and responses never arrive late.
   */
  private repeat(message: number): boolean | Promise<boolean> {
    const { mail, coverage } = this.world;
    const { fifo, causal } = this.world.capabilities;
    const { kind, request } = this.devices.network.open(message);
    if (kind === "frame") return false;
    const isDuplicate = mail.arrivals[message]! > 0;
    const mayRepeat = this.devices.network.mayRepeat(kind);
    const isPossible = isDuplicate ? mayRepeat : !fifo && !causal && (!request || kind === "request");
    if (!isPossible || !this.world.reaches(mail.from[message]!, mail.to[message]!)) return false;
    if (isDuplicate) coverage.countSituation(SITUATION.duplicateLate);
    this.used.add(isDuplicate ? (request ? "repeated request" : "duplicate") : "reordering");
    return this.deliver(message);
  }

  /**
   * Drops a message. Returns false if it is not in flight, or the application's transport never loses such a message.
   */
  lose(message: number, hasGatewayError = false): boolean | Promise<boolean> {
    const { devices, world } = this;
    const place = placeInFlight(world, message);
    if (place < 0) return false;
    const { kind, request, connection } = devices.network.open(message);
    if (!(kind === "message" ? devices.application.losesMessages : world.capabilities.survivesLoss)) return false;
    const [from, to] = [devices.all[world.mail.from[message]!]!, devices.receiverOf(message)];
    const affected = kind === "request" ? from : to;
    const gets503 = hasGatewayError && request?.http !== undefined;
    const text = devices.stepLog && devices.network.describeStep(message, from.id, to.id, "lost");
    devices.stepLog?.addStep("lose", affected.index, `${text}${gets503 ? ", and a gateway responds with 503" : ""}`, {
      received: { number: message, from: from.index, to: to.index },
      content: devices.network.describe(message),
    });
    devices.stepLog?.noteMessage(devices.network, message);
    this.used.add("loss");
    if (gets503) this.used.add("gateway error");
    this.history.noteLoss();
    world.mail.takeOut(place);
    if (connection) devices.web.breakConnection(connection);
    if (request?.settle) devices.failRequest(affected, request, gets503);
    return this.settle();
  }

  /**
   * Advances virtual time by up to `ms`, firing the timers that are due.
   * @param sender if set, the wait ends as soon as this replica sends a message
   */
  private async wait(ms: number, sender?: Device): Promise<boolean> {
    const { time, stepLog, replicas } = this.devices;
    const startNs = time.nowNs;
    const endNs = startNs + ms * 1e6;
    let passedMs = 0;
    stepLog?.addStep("wait", replicas[0]!.index, () => `${formatDurationMs(passedMs)} pass`);
    const maxTimers = sender ? MAX_TIMERS_BEFORE_MESSAGE : MAX_TIMERS_FIRED_PER_WAIT;
    for (let timers = 0; timers < maxTimers && time.nowNs < endNs; timers++) {
      if (sender && this.devices.findMessageOf(sender) !== undefined) break;
      await time.advanceTo(Math.min(endNs, time.nextTimerNs()));
      passedMs = Math.round((time.nowNs - startNs) / 1e6);
    }
    return await this.settle();
  }

  private stepClock({ index, id }: Device, ms: number): boolean {
    const { world, devices } = this;
    const { maxClockSkewMs = Number.POSITIVE_INFINITY } = devices.application.definition;
    const clocksMs = world.regions.map((region) => region.clock.ms + (region.index === index ? ms : 0));
    if (ms === 0 || Math.max(world.latestMs, ...clocksMs) - Math.min(...clocksMs) > maxClockSkewMs) return false;
    devices.stepLog?.addStep("clock", index, `${id}'s wall clock steps by ${ms > 0 ? "+" : ""}${ms} ms`);
    this.used.add("clock");
    this.singleWriter.noteClockStep();
    this.earliestMs = Math.min(this.earliestMs, ...clocksMs);
    Object.assign(world.action, { region: index, stepMs: ms });
    return EVENTS[KIND.clock]!.perform(world) === true;
  }

  private setLink(event: "cut" | "heal", one: Device, other: Device): boolean | Promise<boolean> {
    Object.assign(this.world.action, { region: one.index, peer: other.index });
    if (!EVENTS[KIND[event]]!.perform(this.world)) return false;
    const text = `the link between ${one.id} and ${other.id} ${event === "cut" ? "breaks" : "heals"}`;
    this.devices.stepLog?.addStep(event, one.index, text, { peer: other.index });
    if (!this.devices.application.definition.environment) return true;
    this.used.add("offline");
    this.devices.announceLinks();
    return this.settle();
  }

  private async restart(device: Device): Promise<boolean> {
    const isServer = this.world.hasServer && device.index === 0;
    const saver = isServer ? "saveServer" : "save";
    if (!this.devices.application.definition[saver]) this.refuse(`there is no ${saver}()`);
    await this.finishPendingWrites();
    const isReload = !isServer && this.devices.application.definition.environment !== undefined;
    // Skip the restart while the replica is handling a message. That message would be lost, and its sender has no
    // reason to resend it.
    if (isReload ? device.hasPendingCall("receive") || !device.isConnected : device.isBusy) return false;
    if (isReload) await this.unload(device);
    const how = isReload ? ", and keeps only its storage" : " from what it saved";
    this.devices.stepLog?.addStep("restart", device.index, `${device.id} restarts${how}`);
    this.used.add(isServer ? "server restart" : "restart");
    return await this.reboot(device, await this.save(device, saver), isServer ? "loadServer" : "load");
  }

  /**
   * Closes a device's page or program for a restart. Requests that it has sent stay in flight, so an unfinished action
   * may or may not take effect, and a running sync is interrupted.
   */
  private async unload(device: Device): Promise<void> {
    const { time } = this.devices;
    const { process } = device;
    const endNs = time.nowNs + SAVE_DELAY_NS;
    if ((device.findNextTimer()?.atNs ?? endNs) < endNs) await time.advanceTo(endNs);
    time.at(time.nowNs, () => process.runtime!.unload(), process);
    await this.settle();
    for (const call of device.calls.filter(({ role }) => role === "action")) {
      call.onError?.(new Error("the device restarted"));
      this.singleWriter.disable();
    }
  }

  /**
   * Lets writes that are waiting on a short timer finish before a replica's state is saved, because a restart models a
   * clean shutdown.
   */
  private async finishPendingWrites(): Promise<void> {
    if (this.hasLimitedTimers) await this.settle();
  }

  private async backUpServer(): Promise<boolean> {
    const server = this.findRestorableServer();
    await this.finishPendingWrites();
    if (server.isBusy) return false;
    this.devices.stepLog?.addStep("backup", 0, "server is backed up");
    this.backup = { saved: await this.save(server, "saveServer") };
    return true;
  }

  private async restoreServer(): Promise<boolean> {
    const server = this.findRestorableServer();
    await this.finishPendingWrites();
    if (server.isBusy || this.backup === undefined) return false;
    this.devices.stepLog?.addStep("restore", 0, "server is restored from its backup");
    this.used.add("restore");
    this.singleWriter.disable();
    return await this.reboot(server, copyMessage(this.backup.saved), "restoreServer");
  }

  private findRestorableServer(): Device {
    if (!this.devices.application.definition.restoreServer) this.refuse("there is no restoreServer()");
    return this.devices.all[0]!;
  }

  private save(device: Device, member: "save" | "saveServer"): Promise<unknown> {
    const { definition } = this.devices.application;
    return this.devices.callAndWait(device, member, () => andThen(definition[member]!(device.app), copyMessage));
  }

  private async reboot(device: Device, saved: unknown, member: LoadFunctionName): Promise<true> {
    this.history.noteLoss();
    await this.devices.shutDown(device);
    this.devices.web.disconnect(device);
    this.singleWriter.noteRestart(await this.boot(device.index, { saved, member }));
    return await this.settle();
  }

  find(region: string): Device {
    return this.devices.all[REGION_IDS.indexOf(region)] ?? this.refuse(`there is no region ${region}`);
  }

  private refuse(why: string): never {
    throw new StaleStep(this.world.event, why);
  }
}
