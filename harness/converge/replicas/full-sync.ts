// A full sync: all replicas sync without faults until they are idle. After a schedule's final exchange, a new replica
// joins and must catch up.

import { fingerprint, same, show, showBeside } from "../values.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { copyView, listKeysAndPrimitives, listWrittenValues, maxCollectionSize } from "./copy.ts";
import type { Device } from "./device.ts";
import { ABORT_SCHEDULE_ERROR, getReplicaId } from "./devices.ts";
import { confirmDriftGuards, ruleOutOtherCause } from "./drift-guard.ts";
import type { ScheduleExecution } from "./execution.ts";
import type { HttpMessage } from "./runtime.ts";

/**
 * Replicas seed their random numbers with the current step's id. The sync at the end of a test is not a step, so it
 * uses this fixed id.
 */
const FINAL_SYNC_STEP_ID = 2 ** 20;
/**
 * How many more syncs to try when replicas disagree but send nothing new, before the schedule fails. The wait between
 * syncs quadruples each time, to outlast the application's retry backoff.
 */
const MAX_SYNC_RETRIES = 6;
const FIRST_BACKOFF_MS = 60_000;
/**
 * How many timers to fire, and how far ahead, while waiting for replicas to converge. Replicas that still differ get
 * more, as a late retry may repair them.
 */
const TIMER_LIMITS_WHEN_CONVERGED = { withinNs: 60e9, timers: 1_000 };
const TIMER_LIMITS_WHEN_DIVERGED = { withinNs: 86_400e9, timers: 200_000 };
/**
 * Waiting for convergence fires a limited number of timers. A timer that sends a message is slower to simulate, so it
 * counts as this many.
 */
const MESSAGE_SENDING_TIMER_WEIGHT = 16;
/**
 * A full sync waits for the timers that were pending when it began. Until this many have fired, it also waits for newly
 * started timers, because a retry often chains several.
 */
const MAX_CHAINED_TIMERS = 8;
/**
 * While waiting for a distant timer, virtual time jumps straight to it once this many timers have fired. Otherwise a 1
 * s interval would fire 86,400 times before a nightly job.
 */
const TIMERS_BEFORE_SKIPPING = 200;
/**
 * The minimum number of sync rounds to allow before replicas are reported as never becoming idle. The actual limit
 * grows with the number of actions and the size of the data.
 */
const MIN_SYNC_ROUND_LIMIT = 40;
/**
 * The message budget for each pair of replicas in each round of syncing. Replicas that exceed the total are reported as
 * never becoming idle.
 */
const MAX_MESSAGES_PER_LINK_AND_ROUND = 8;
/**
 * A continuously polling client counts as idle after this many consecutive requests and responses with no new content.
 */
const EMPTY_POLLS_UNTIL_IDLE = 8;
/**
 * Wall clocks advance by this much after a full sync, so that the next action gets a later timestamp than the actions
 * before it.
 */
const CLOCK_STEP_AFTER_SYNC_MS = 10;
/** Between the first retries of the final exchange, the replicas' own retry timers may fire this often. */
const RETRY_TIMERS = { pauses: 2, timers: 16 };
const FULL_SYNC_TEXT = "all replicas sync without faults, until nothing changes";

export async function checkFinalState(execution: ScheduleExecution): Promise<void> {
  const { world, devices } = execution;
  const { stepLog, application } = devices;
  execution.step = undefined;
  devices.time.stepId = FINAL_SYNC_STEP_ID;
  for (const { clock } of world.regions) clock.ms = world.latestMs;
  if (stepLog) stepLog.isFinal = true;
  stepLog?.beginExchange(`the final exchange begins: ${FULL_SYNC_TEXT}`);
  await execution.healLinks();
  const exchange = new FullSync(execution);
  const healedAtMs = devices.all[0]!.process.wallMs();
  const hadDiffered = !viewsAgree(devices.replicas);
  await exchange.runUntilIdle();
  for (const device of devices.replicas)
    for (const open of device.calls.filter(({ role }) => role !== "sync")) {
      if (!device.calls.includes(open)) continue;
      if (!(await devices.complete(device, open))) devices.failByHang(device, open);
      await exchange.runUntilIdle();
    }
  abortIfStillReverted(execution);
  if (!viewsAgree(devices.replicas)) {
    await ruleOutOtherCause(execution);
    await confirmDriftGuards(execution);
  }
  failIfViewsDiffer(execution, "DIVERGED");
  failIfRemovalIsUndone(execution);
  const { agreedAt = { rounds: 0, wallMs: healedAtMs } } = exchange;
  if (hadDiffered) world.coverage.noteAgreement(agreedAt.rounds, Math.max(0, agreedAt.wallMs - healedAtMs));
  // Check that a newly added replica catches up. Skip this if it cannot, because there is no `sync` or server, and
  // messages were addressed to specific replicas.
  if (application.definition.sync || world.hasServer || !devices.hasAddressedMessages) {
    const hasJoined = devices.all.length > world.regions.length;
    if (!hasJoined) await exchange.join();
    failIfViewsDiffer(execution, "LATE-JOINER");
    if (world.hasChanged) world.coverage.count("late joiners");
  } else world.coverage.count("skipped joiners");
  execution.isIdle = true;
  execution.singleWriter.checkFinalState(devices.all);
  execution.recordFullSync();
  if (world.hasChanged) world.coverage.count("synced changes");
  world.coverage.reach("rows", maxCollectionSize(devices.replicas[0]!.view));
  // Restoring a backup can legitimately lose acknowledged actions, so the user's final check is skipped after a
  // restore.
  if (application.definition.checkAtRest && !execution.used.has("restore")) await runUserFinalCheck(execution);
  await confirmDriftGuards(execution);
}

function failIfRemovalIsUndone(execution: ScheduleExecution): void {
  const { removedValues, devices, world } = execution;
  const { view, index } = devices.replicas[0]!;
  const back = removedValues.size === 0 ? [] : listWrittenValues(view).filter((value) => removedValues.has(value));
  if (back.length === 0) return;
  execution.isIdle = true;
  world.fail("RESURRECTED", index, "what was removed stays removed", `all replicas show ${show(back[0])} again`);
  throw ABORT_SCHEDULE_ERROR;
}

async function runUserFinalCheck({ devices, world, history }: ScheduleExecution): Promise<void> {
  const device = devices.replicas[0]!;
  const { view, index } = device;
  const result = await devices.callAndWait(device, "checkAtRest", () =>
    devices.application.definition.checkAtRest!(copyView(view), history.listForUser()),
  );
  if (result === false)
    world.fail("REST-CHECK", index, "checkAtRest() passes", `checkAtRest() returned false for ${show(view)}`);
  else if (world.hasChanged) world.coverage.count("checks at rest");
}

/**
 * Runs a full sync to learn whether a reverted write is lost permanently, and aborts the schedule if so. Used when a
 * sync has reverted a write of the only replica that has written.
 */
export async function syncAfterRevert(execution: ScheduleExecution, nextStep: RecordedStep): Promise<void> {
  const { stepLog } = execution.devices;
  execution.beginStep(nextStep);
  stepLog?.beginExchange(FULL_SYNC_TEXT);
  await syncUntilIdle(execution);
  abortIfStillReverted(execution);
  if (stepLog) stepLog.isExchanging = false;
}

function abortIfStillReverted(execution: ScheduleExecution): void {
  if (!execution.singleWriter.hasOpenRevert) return;
  execution.isIdle = true;
  execution.singleWriter.failIfStillReverted();
  throw ABORT_SCHEDULE_ERROR;
}

/** Executes a step in which all replicas sync without faults until nothing changes. */
export async function performFullSync(execution: ScheduleExecution, step: RecordedStep): Promise<true> {
  const { stepLog } = execution.devices;
  execution.beginStep(step);
  stepLog?.beginExchange(FULL_SYNC_TEXT);
  const hasAgreed = await syncUntilIdle(execution);
  if (stepLog) stepLog.isExchanging = false;
  if (hasAgreed) execution.recordFullSync();
  execution.moveClocks(CLOCK_STEP_AFTER_SYNC_MS);
  return true;
}

/**
 * Heals partitions, and syncs until nothing changes. Returns whether the replicas agree; under clock skew, they may
 * legitimately differ.
 */
export async function syncUntilIdle(execution: ScheduleExecution): Promise<boolean> {
  await execution.healLinks();
  return await new FullSync(execution, "midway").tryToAgree(() => false);
}

/** Syncs the replicas that are online. Waits only for timers that are due soon, and for none after `deadlineNs`. */
export async function syncUntilDeadline(execution: ScheduleExecution, deadlineNs: number): Promise<void> {
  await new FullSync(execution, "midway", deadlineNs).tryToAgree(() => false);
}

/**
 * Syncs the replicas that are online, even if some of their calls refuse a timestamp. Returns whether they agree.
 * @param deadlineNs the virtual time after which no timer is awaited
 */
export async function syncDespiteRefusals(execution: ScheduleExecution, deadlineNs?: number): Promise<boolean> {
  for (let retry = 0; retry <= MAX_SYNC_RETRIES; retry++) {
    if (await new FullSync(execution, "despite refusals", deadlineNs).tryToAgree(() => false)) return true;
    // An application may back off by its wall clock, without a timer.
    if (deadlineNs === undefined) execution.moveClocks(FIRST_BACKOFF_MS * 2 ** retry);
  }
  return false;
}

/** Runs one round of sync among the online replicas. It stops waiting for timers once a change has reached all. */
export async function runSyncRound(execution: ScheduleExecution, deadlineNs: number | undefined): Promise<void> {
  const { changes, devices } = execution;
  const isDone = () => execution.changes > changes && viewsAgree(devices.onlineReplicas);
  await new FullSync(execution, "midway", deadlineNs).tryRound(isDone);
}

/** Syncs with the patience of the final exchange. @throws ABORT_SCHEDULE_ERROR if the replicas never agree */
export async function syncAsAtTheEnd(execution: ScheduleExecution): Promise<void> {
  await new FullSync(execution).runUntilIdle();
  failIfViewsDiffer(execution, "DIVERGED");
}

/** Delivers the messages between the replicas that are online, and the replies to them. */
export async function deliverPendingMessages(execution: ScheduleExecution): Promise<void> {
  try {
    await new FullSync(execution, "midway").deliverAll();
  } catch (error) {
    if (error !== NEVER_IDLE_ERROR) throw error;
  }
}

/**
 * Syncs only until all replicas show the same data, so that little virtual time passes.
 * @param writer the replica that has just acted
 * @param viewBefore the writer's view before its action. Agreement on this view does not count, because the change may
 * show late
 */
export async function syncUntilViewsAgree(
  execution: ScheduleExecution,
  writer?: Device,
  viewBefore?: unknown,
): Promise<boolean> {
  const { replicas, application } = execution.devices;
  const isDone = () => viewsAgree(replicas) && (writer === undefined || !same(writer.view, viewBefore));
  if (writer && application.transfer) {
    for (const peer of replicas) {
      if (peer === writer) continue;
      await execution.sync(writer, peer);
      await execution.deliver(execution.world.mail.count - 1);
    }
    if (isDone()) return true;
  }
  return await new FullSync(execution, "midway").tryToAgree(isDone);
}

/**
 * Thrown to abandon a sync in the middle of a test if the replicas never stop sending. That is reported as a failure
 * only at the end of the test.
 */
const NEVER_IDLE_ERROR = new Error("The replicas never become idle");
/**
 * A sync in the middle of a test stops waiting for the replicas to agree after this many rounds in which no view
 * changed.
 */
const MAX_SYNC_ROUNDS_WITHOUT_CHANGE = 3;

/** @throws ABORT_SCHEDULE_ERROR if the replicas that are online disagree */
export function failIfViewsDiffer(execution: ScheduleExecution, oracle: string): void {
  const { world, devices } = execution;
  const replicas = devices.onlineReplicas;
  if (viewsAgree(replicas)) return;
  const votes = replicas.map(({ view }) => replicas.filter((other) => same(view, other.view)).length);
  const usual = replicas[votes.indexOf(Math.max(...votes))]!;
  const outlier = replicas.find(({ view }) => !same(view, usual.view))!;
  const stuck = replicas.find((device) => device.hasPendingCall("sync"));
  const actual = `${showBeside(outlier.view, usual.view)}${stuck ? `, and the sync() of ${stuck.id} never ends` : ""}`;
  execution.isIdle = true;
  world.fail(
    oracle,
    outlier.index,
    `${outlier.id} shows what ${usual.id} shows: ${showBeside(usual.view, outlier.view)}`,
    actual,
  );
  world.failure!.comparedWith = usual.index;
  world.failure!.expectedViews = [usual.view];
  throw ABORT_SCHEDULE_ERROR;
}

const viewsAgree = (replicas: readonly Device[]): boolean =>
  replicas.every(({ view, isBusy }) => !isBusy && same(view, replicas[0]!.view));

/** Strips timestamps from an HTTP message, so that polls that differ only in the current time count as repeats. */
const withoutTimestamps = (url: string, { body }: HttpMessage): string =>
  `${url} ${Buffer.from(body).toString("latin1")}`.replaceAll(/\b\d{13}\b|\d{4}-\d\d-\d\dT[\d:.%A]+Z/g, "");

/** A sync in the middle of a test is `midway`, and gives up at the first refused timestamp. */
type SyncOccasion = "midway" | "despite refusals" | "at the end";

class FullSync {
  /**
   * For the time-to-convergence statistic: the sync round in which all replicas first agreed, and the time of the last
   * change before that.
   */
  agreedAt: { rounds: number; wallMs: number } | undefined;
  private rounds = 0;
  private readonly execution: ScheduleExecution;
  private readonly when: SyncOccasion;
  /** An optional stop condition, with which the caller can end the sync before the replicas are idle. */
  private isDone = (): boolean => false;
  /** Hashes of the messages delivered so far, to detect when the replicas only repeat themselves. */
  private readonly seen = new Set<number>();
  /** The replicas' views before the sync. Larger data is allowed more sync rounds, because it may be paginated. */
  private readonly views: unknown[];
  private size: number | undefined;
  private readonly deadlineNs: number | undefined;
  /** The number of view changes at the start of each round so far. */
  private readonly changesAtRoundStart: number[] = [];

  constructor(execution: ScheduleExecution, when: SyncOccasion = "at the end", deadlineNs?: number) {
    this.deadlineNs = deadlineNs;
    this.execution = execution;
    this.when = when;
    this.views = [
      execution.devices.application.profile?.initialData?.view,
      ...execution.devices.replicas.map(({ view }) => view),
    ];
  }

  /**
   * Syncs, and returns whether the replicas agree. Unlike `runUntilIdle`, it never advances wall clocks or reports a
   * failure to become idle.
   */
  async tryToAgree(isDone: () => boolean): Promise<boolean> {
    const { execution } = this;
    const { onlineReplicas: replicas, application } = execution.devices;
    this.isDone = isDone;
    // A paginated sync can fetch a page that changes no view, so applications with their own sync protocol must show no
    // change for two rounds.
    const quietRounds = application.transfer ? 1 : 2;
    try {
      await this.deliverAll();
      for (let unchanged = 0; unchanged < (viewsAgree(replicas) ? quietRounds : MAX_SYNC_ROUNDS_WITHOUT_CHANGE);) {
        const changesBefore = execution.changes;
        await this.runRound();
        if (isDone()) return true;
        unchanged = execution.changes > changesBefore ? 0 : unchanged + 1;
        if (this.exceedsRoundLimit(this.rounds)) return false;
      }
    } catch (error) {
      if (error !== NEVER_IDLE_ERROR) throw error;
      return false;
    }
    return viewsAgree(replicas);
  }

  async tryRound(isDone: () => boolean): Promise<void> {
    this.isDone = isDone;
    try {
      await this.deliverAll();
      await this.runRound();
    } catch (error) {
      if (error !== NEVER_IDLE_ERROR) throw error;
    }
  }

  async runUntilIdle(): Promise<void> {
    const { execution, seen } = this;
    const { replicas } = execution.devices;
    await this.deliverAll();
    this.noteAgreement();
    let changing = 0;
    let unchanged = 0;
    let silent = 0;
    for (;;) {
      const [changesBefore, seenBefore] = [execution.changes, seen.size];
      await this.runRound();
      this.noteAgreement();
      if (execution.changes > changesBefore) {
        if (this.exceedsRoundLimit(++changing)) this.failAsNeverIdle(`the views still change after ${changing} rounds`);
        unchanged = 0;
        silent = 0;
        continue;
      }
      if (viewsAgree(replicas)) return;
      // Only sync rounds without any new message count towards giving up. A new message may mean progress even if no
      // view changed, as in a paginated sync.
      if (seen.size === seenBefore) silent++;
      if (silent > MAX_SYNC_RETRIES || this.exceedsRoundLimit(++unchanged)) return;
      if (unchanged <= RETRY_TIMERS.pauses) await this.fireRetryTimers();
      if (unchanged <= MAX_SYNC_RETRIES) await this.pause(FIRST_BACKOFF_MS * 4 ** (unchanged - 1));
    }
  }

  async join(): Promise<void> {
    const { execution } = this;
    const { devices, world } = execution;
    const index = devices.all.length;
    const { losesMessages, definition } = devices.application;
    const missed = losesMessages || definition.sync ? [] : devices.broadcasts;
    devices.stepLog?.addStep("join", index, `${getReplicaId(index, world)} joins as a new replica`);
    world.coverage.count("broadcasts replayed to a late joiner", missed.length);
    for (const [from, payload] of missed) if (world.isLinked(from, index)) devices.post(from, index, payload);
    const joiner = await execution.boot(index);
    await execution.settle();
    if (devices.application.transfer) await execution.sync(devices.all[world.finishBits % index]!, joiner);
    else await execution.sync(joiner, devices.all[0]!);
    await this.deliverAll();
    if (!viewsAgree(devices.replicas)) await this.runUntilIdle();
  }

  private noteAgreement(): void {
    const { execution, rounds } = this;
    if (this.agreedAt === undefined && viewsAgree(execution.devices.replicas))
      this.agreedAt = { rounds, wallMs: execution.changedAtMs };
  }

  private async runRound(): Promise<void> {
    const { execution } = this;
    this.rounds++;
    this.changesAtRoundStart.push(execution.changes);
    const { all, onlineReplicas: replicas, application, time } = execution.devices;
    for (let turn = 0; turn < replicas.length; turn++) {
      const device = replicas[(turn + execution.world.finishBits) % replicas.length]!;
      for (const peer of all) {
        if (peer === device || !peer.isOnline || !execution.world.isLinked(device.index, peer.index)) continue;
        await execution.sync(device, peer);
        if (!application.transfer) await this.deliverAll();
      }
    }
    // Deliver the replicas' states only after all have been sent. Exchanging them one by one would hide a merge that
    // always prefers the incoming state.
    await this.deliverAll();
    if (time.hadTimers) await this.firePendingTimers();
  }

  /**
   * Fires the replicas' pending timers one by one. Messages are delivered after each timer, so that no request hits its
   * timeout.
   */
  private async firePendingTimers(): Promise<void> {
    const { time, onlineReplicas: replicas } = this.execution.devices;
    const { deadlineNs = Number.POSITIVE_INFINITY } = this;
    const mayWaitLong = this.mayWaitLong();
    const startNs = time.nowNs;
    const pending = [...time.listTimers()];
    let isAgreed = viewsAgree(replicas);
    for (let fired = 0; ; fired++) {
      const { withinNs, timers } = isAgreed || !mayWaitLong ? TIMER_LIMITS_WHEN_CONVERGED : TIMER_LIMITS_WHEN_DIVERGED;
      const awaited = fired < MAX_CHAINED_TIMERS ? time.listTimers() : pending;
      const dueNs = awaited.reduce(
        (first, { run, atNs }) => (run ? Math.min(first, atNs) : first),
        Number.POSITIVE_INFINITY,
      );
      if (this.isDone() || fired >= timers || dueNs > Math.min(startNs + withinNs, deadlineNs)) break;
      this.execution.abortIfOverdue();
      const isDistant = dueNs > time.nowNs + TIMER_LIMITS_WHEN_CONVERGED.withinNs;
      const skips = isDistant && fired >= TIMERS_BEFORE_SKIPPING;
      // Fire the next timer without reading any view, because calling `view()` may start another timer.
      await (skips ? time.skipTo(dueNs) : time.advanceTo(time.nextTimerNs()));
      if (this.execution.devices.findDeliverable() === undefined) continue;
      await this.deliverAll();
      fired += MESSAGE_SENDING_TIMER_WEIGHT;
      isAgreed = viewsAgree(replicas);
    }
    await this.execution.settle();
    await this.deliverAll();
  }

  /**
   * Fires timers without starting a sync, which may reset them. Otherwise an upload that was refused once would never
   * get to its retry.
   */
  private async fireRetryTimers(): Promise<void> {
    const { time, replicas } = this.execution.devices;
    const endNs = time.nowNs + TIMER_LIMITS_WHEN_CONVERGED.withinNs;
    for (let fired = 0; fired < RETRY_TIMERS.timers && !viewsAgree(replicas); fired++) {
      const atNs = time.nextTimerNs();
      if (atNs > endNs) return;
      const due = replicas.filter((device) => device.findNextTimer()?.atNs === atNs);
      await this.fireSequentially(due, atNs);
    }
  }

  /**
   * Lets each device finish its requests before the next one's timer fires. Real timers drift apart, but simulated ones
   * would collide at every retry, and the same device would always lose.
   */
  private async fireSequentially([last, ...earlier]: readonly Device[], atNs: number): Promise<void> {
    const { time } = this.execution.devices;
    if (last && earlier.length > 0) await time.whileSuspended(last.process, () => this.fireSequentially(earlier, atNs));
    await time.advanceTo(Math.max(atNs, time.nowNs));
    await this.execution.settle();
    await this.deliverAll();
  }

  /**
   * Whether virtual time may advance by hours to reach a distant timer. An application that syncs only when Holdfast
   * triggers it cannot sync during that wait, so it must first complete two sync rounds without a change.
   */
  private mayWaitLong(): boolean {
    const { devices, changes } = this.execution;
    const { transfer, definition } = devices.application;
    if (this.deadlineNs !== undefined) return false;
    if (!(transfer || definition.sync)) return true;
    return this.changesAtRoundStart.at(-2) === changes;
  }

  /**
   * Lets time pass between sync rounds. If timers are pending, only the wall clocks advance, because a short
   * `setInterval` would otherwise fire millions of times.
   */
  private async pause(ms: number): Promise<void> {
    const { devices, world } = this.execution;
    if (devices.time.listTimers().length === 0) await devices.time.advanceTo(devices.time.nowNs + ms * 1e6);
    else for (const { clock } of world.regions) clock.ms += ms;
  }

  async deliverAll(): Promise<void> {
    const { execution, seen } = this;
    const { mail } = execution.world;
    const { network, all, application } = execution.devices;
    const waiting = mail.inFlightCount;
    const perRound = MAX_MESSAGES_PER_LINK_AND_ROUND * all.length ** 2;
    for (let count = 0, idle = 0; idle < waiting + EMPTY_POLLS_UNTIL_IDLE * all.length; count++) {
      const message = execution.devices.findDeliverable();
      if (message === undefined) return;
      if (this.exceedsRoundLimit(Math.max(count / perRound, mail.inFlightCount / all.length ** 2) - waiting))
        this.failAsNeverIdle(`${count} messages have arrived, and each triggers another`);
      const { body, request } = network.open(message);
      const before = seen.size + execution.changes;
      // Hashing a large message is slow. Only requests and the final exchange need to recognize a repeated one.
      if (!application.transfer?.isOpaque && (request || this.when === "at the end"))
        seen.add(
          fingerprint([
            mail.from[message],
            mail.to[message],
            request?.path,
            request?.http ? withoutTimestamps(request.http.url, body as HttpMessage) : body,
          ]),
        );
      const { driftRefusals } = execution.devices;
      await execution.deliver(message);
      if (this.when === "midway" && execution.devices.driftRefusals > driftRefusals) throw NEVER_IDLE_ERROR;
      idle = request && seen.size + execution.changes === before ? idle + 1 : 0;
    }
  }

  /**
   * Whether syncing should have finished by now. Two rounds are allowed per action and per stored value: one to reach
   * the server, one to come back.
   */
  private exceedsRoundLimit(rounds: number): boolean {
    if (rounds <= MIN_SYNC_ROUND_LIMIT) return false;
    // Larger data may take more sync rounds. In the very first run, the size of the server's seed data is not known
    // yet, so assume 500 values.
    this.size ??= listKeysAndPrimitives(this.views).length + (this.execution.devices.application.profile ? 0 : 500);
    return rounds > MIN_SYNC_ROUND_LIMIT + 2 * (this.execution.actions + this.size);
  }

  private failAsNeverIdle(actual: string): never {
    const { execution } = this;
    if (this.when !== "at the end") throw NEVER_IDLE_ERROR;
    execution.isIdle = true;
    execution.world.fail("NO-QUIESCENCE", execution.devices.replicas[0]!.index, "the replicas become idle", actual);
    throw ABORT_SCHEDULE_ERROR;
  }
}
