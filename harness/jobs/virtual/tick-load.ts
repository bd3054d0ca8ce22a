// Tests a cron job in virtual time over three scheduled runs (ticks): one without faults, one with faults, and one that
// checks recovery.

import { MISSED_TICKS } from "../../contracts/app-scenario.ts";
import { assumeHarmless, isDeclared } from "../../service/assumptions.ts";
import { waitUntil } from "../../service/clock.ts";
import { listWorkers } from "../../service/plan.ts";
import { listEffects } from "../../service/record/events.ts";
import type { Ticker } from "../../service/ticker.ts";
import { findNextTick } from "../../service/timetable.ts";
import { type Service, START_WITHIN_MS } from "../../service/virtual/service.ts";
import { warning } from "../../verdict/warnings.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { msToNs, nsToMs } from "../trial/trial-testbed.ts";
import { maxJobDurationMs, verifyCronSchedule } from "../trial/verify-cron-schedule.ts";
import { countConsecutiveCronRuns, listCronRunsAtSameClockTime, listWarmUpCronRuns } from "./calendar.ts";
import { FAULT_WINDOW_MS, isFaultActive } from "./loads.ts";
import { listNewNames, requireOwedEffects, selectStoredNames } from "./missed-ticks.ts";
import { fastForwardUntil } from "./pass-time.ts";
import { NO_PROGRESS_TIMEOUT_MS, startWorkers, stopWorkers } from "./simulated-testbed.ts";
import {
  chooseLongFaultMs,
  INJECT_BEFORE_CRON_DUE_MS,
  listCronFaults,
  listDstSchedules,
  listKillsAfterCronClaim,
} from "./tick-faults.ts";

/**
 * A scheduler is assumed to have woken up for a cron run if it sends a command within this time after the run is due.
 */
const SCHEDULER_WAKE_UP_WINDOW_MS = 200;
/**
 * Fault injection stays enabled for this long after the job's side effect, so that it can hit commands such as a lock
 * release.
 */
const WAIT_AFTER_EFFECT_MS = 500;
/**
 * The month-long cron test stops after this many executions. It checks under 500 runs, so more means that the program
 * catches up on all skipped ones.
 */
const MAX_CRON_EXECUTIONS = 2_000;

/** The trials that test an outage of all schedulers: its control run, and the outage itself. */
const BEFORE_OUTAGE = "ticks without an outage";
const OUTAGE = "outage";
/**
 * An outage also lasts until the stopped workers' locks have expired. A job that ticks more often than `most` in that
 * time gets none.
 */
const OUTAGE_TICKS = { least: 3, most: 15 };

export class CronWorkload {
  private readonly service: Service;
  private readonly ticker: Ticker;
  /** The due times at which the idle program sent a command, which shows that it tried to run the cron job. */
  private readonly triedNs = new Set<number>();
  /**
   * True in the very first simulated run, where a missed cron run may mean that the user's `--due` is wrong instead of
   * a bug.
   */
  private readonly isFirst: boolean;
  private readonly firstMs: number;

  constructor(service: Service, ticker: Ticker) {
    this.service = service;
    this.ticker = ticker;
    this.firstMs = ticker.next.wallMs;
    const { scene } = service.place;
    this.isFirst = scene.order.keeps === "commands" && service.loadName === undefined;
    ticker.onTick = ({ dueNs }) => this.detectWakeUp(dueNs);
    ticker.run(service.clock.sleep).catch((error: unknown) => scene.threw(error));
  }

  /** Lets the cron job run for the first time, and measures how long it takes. */
  async playBaseline(): Promise<void> {
    const { service, ticker } = this;
    const { plan, clock, recorder, activity } = service;
    const { opensNs, dueNs } = ticker.next;
    await this.passUntil(dueNs);
    const hasRun = () => activity.workedNs() >= opensNs;
    await waitUntil(clock, hasRun, maxJobDurationMs(plan));
    // If the cron job did not run when due, keep waiting, so that the error message can say when it does run.
    if (!hasRun()) await this.passUntil(Math.max(ticker.next.dueNs, recorder.now()), hasRun);
    service.paceMs = Math.max(0, nsToMs((activity.firstWorkNs(opensNs) ?? 0) - dueNs));
    await service.effects.caughtUp();
    if (this.isFirst)
      service.place.scene.schedules = [
        ...listDstSchedules(plan, ticker.timetable),
        ...(this.isCalendarLonger() ? [{ trial: ["calendar"], faults: [] }] : []),
        ...(this.canMissTicks() ? [{ trial: [BEFORE_OUTAGE], faults: [] }] : []),
        ...listCronFaults(service, ticker.next.gapMs),
      ];
  }

  /** Simulates the cron runs under test, which come after the first, fault-free run and before the recovery check. */
  play(): Promise<void> {
    const { loadName } = this.service;
    if (loadName === BEFORE_OUTAGE) return this.playWithoutOutage();
    if (loadName === OUTAGE) return this.playOutage();
    return loadName === "calendar" ? this.playCalendar() : this.playFaults();
  }

  /** Lists the ticks that an outage from now on would skip. */
  private listOutageTicks(): number[] {
    const { timetable, next } = this.ticker;
    const lastsMs = NO_PROGRESS_TIMEOUT_MS + (this.service.plan.startWithinMs ?? START_WITHIN_MS);
    const ticks = [next.wallMs];
    const isLongEnough = () => ticks.length >= OUTAGE_TICKS.least && ticks.at(-1)! >= next.wallMs + lastsMs;
    while (!isLongEnough() && ticks.length <= OUTAGE_TICKS.most) ticks.push(findNextTick(timetable, ticks.at(-1)!));
    return ticks;
  }

  private canMissTicks(): boolean {
    const { plan } = this.service;
    if (plan.guarantee === "at-most-once" || isDeclared(plan, assumeHarmless(MISSED_TICKS))) return false;
    return this.isCalendarLonger() && this.listOutageTicks().length <= OUTAGE_TICKS.most;
  }

  private async passTicks(count: number): Promise<void> {
    for (let left = count; left > 0; left--) await this.passUntil(this.ticker.next.dueNs);
    await this.passUntil(this.ticker.next.opensNs - msToNs(1));
    await this.service.effects.caughtUp();
  }

  /** The control run. If its effects have new names, it asks for the outage, and passes them on. */
  private async playWithoutOutage(): Promise<void> {
    const { service } = this;
    await this.passTicks(0);
    const sinceNs = service.recorder.now();
    await this.passTicks(this.listOutageTicks().length);
    const names = listNewNames(service, sinceNs);
    if (names.length > 0) service.place.scene.schedules = [{ trial: [OUTAGE, ...names], faults: [] }];
  }

  private async playOutage(): Promise<void> {
    const { service, ticker } = this;
    await this.passTicks(0);
    const owed = await selectStoredNames(service, service.place.scene.order.schedule.trial!.slice(1));
    if (owed.length === 0) return await this.passTicks(1);
    const missed = this.listOutageTicks();
    await this.skipTo(findNextTick(ticker.timetable, missed.at(-1)!), "for an outage");
    // A job with a limit on each run needs as many ticks to catch up as it has missed.
    await this.passTicks(missed.length + 1);
    requireOwedEffects(service, owed, missed.length);
  }

  /**
   * Whether simulating a whole month would cover more cron runs than an ordinary test does. For a monthly job it would
   * not.
   */
  private isCalendarLonger(): boolean {
    return listCronRunsAtSameClockTime(this.ticker.timetable, this.firstMs).at(-1)! > this.ticker.next.wallMs;
  }

  private async playCalendar(): Promise<void> {
    const { ticker, firstMs } = this;
    for (let left = countConsecutiveCronRuns(ticker.timetable, firstMs); left > 0; left--)
      await this.passUntil(ticker.next.dueNs);
    for (const tickMs of listCronRunsAtSameClockTime(ticker.timetable, firstMs)) {
      if (tickMs < ticker.next.wallMs) continue;
      // Wait until just before the next cron run, when the workers are most likely to be idle.
      await this.passUntil(ticker.next.opensNs - msToNs(1));
      await this.service.effects.caughtUp();
      // Stop if a cron run was missed. Skipping ahead could hide that, because the program may then catch up.
      if (!this.isIdle()) return;
      if (listEffects(this.service.recorder.events).length > MAX_CRON_EXECUTIONS) {
        this.service.place.scene.remarks.warnings.calendar = warning(
          "app: shorter calendar",
          `The program catches up on every skipped tick, so a whole month would take too long. No tick after ${ticker.formatTime(ticker.next.dueNs)} was tested.`,
        );
        return;
      }
      await this.skipTo(tickMs);
      while (ticker.next.wallMs <= tickMs) await this.passUntil(ticker.next.dueNs);
    }
  }

  /**
   * Skips ahead to a later cron run, since a month can have millions. The workers are stopped meanwhile, as paused ones
   * might replay every missed run.
   */
  private async skipTo(tickMs: number, why = "so that ticks can be skipped"): Promise<void> {
    const { service, ticker } = this;
    const { plan, recorder } = service;
    const [startMs, ...warmUp] = listWarmUpCronRuns(ticker.timetable, tickMs, plan.startWithinMs ?? START_WITHIN_MS);
    // Stop the workers and skip ahead only if the gap is long enough for their locks to expire.
    if (startMs! - ticker.next.wallMs < NO_PROGRESS_TIMEOUT_MS) return;
    recorder.mark("ticks-skipped", {});
    service.place.scene.mayBeBusy = true;
    ticker.omitUntil(tickMs);
    const { dueNs } = ticker.next;
    const passUntilWall = (wallMs: number) => this.passUntil(dueNs - msToNs(tickMs - wallMs));
    await stopWorkers(service, listWorkers(plan), why);
    // Start the workers exactly at a due time, so that a `setInterval` in the program lines up with the expected
    // schedule.
    await passUntilWall(startMs! + 1);
    startWorkers(service);
    for (const wallMs of warmUp) await passUntilWall(wallMs);
  }

  /** Simulates the cron run at which faults are injected, or the runs around a daylight saving change. */
  private async playFaults(): Promise<void> {
    const { service, ticker } = this;
    const { sim, clock, activity, paceMs, workers } = service;
    const { scene } = service.place;
    const [, ticks = 1] = scene.order.schedule.trial ?? [];
    for (let played = 1; played < Number(ticks); played++) await this.passUntil(ticker.next.dueNs);
    const { opensNs, dueNs, gapMs } = ticker.next;
    await this.passUntil(dueNs - msToNs(chooseLongFaultMs(gapMs)));
    scene.reachMoment("(between ticks)", workers);
    await this.passUntil(dueNs - msToNs(INJECT_BEFORE_CRON_DUE_MS));
    await sim.run(async () => {
      scene.reachMoment("(tick)", workers);
      await waitUntil(clock, () => activity.workedNs() >= opensNs, FAULT_WINDOW_MS + 2 * paceMs);
      await clock.sleep(WAIT_AFTER_EFFECT_MS);
      await waitUntil(clock, () => !isFaultActive(service), 2 * FAULT_WINDOW_MS);
    });
    scene.schedules?.push(...listKillsAfterCronClaim(service, opensNs));
  }

  /**
   * Throws a UsageError if the program does not run at the times that the user gave in `--due`.
   * @throws UsageError if the program's cron schedule differs from `--due`
   */
  checkTimetable(): void {
    const { plan, recorder } = this.service;
    if (this.isFirst) verifyCronSchedule(plan, this.ticker, recorder.events, (dueNs) => this.triedNs.has(dueNs));
  }

  readonly passUntil = (endNs: number, isOver?: () => boolean): Promise<void> =>
    fastForwardUntil(this.service, endNs, this.isIdle, isOver);

  private readonly isIdle = (): boolean => {
    const { plan, recorder } = this.service;
    return !readJobs(plan, recorder.events).units.some(lacksEffect);
  };

  private detectWakeUp(dueNs: number): void {
    const { stage, traffic } = this.service.place.scene;
    // Sample a hash of the traffic twice before the due time and once after it. If only the last sample differs, the
    // program woke up for the cron run.
    const shapes: number[] = [];
    for (const offsetMs of [-SCHEDULER_WAKE_UP_WINDOW_MS, -1, SCHEDULER_WAKE_UP_WINDOW_MS])
      stage.after(nsToMs(dueNs) + offsetMs - stage.nowMs(), () => {
        shapes.push(traffic.shape);
        if (shapes.length === 3 && shapes[0] === shapes[1] && shapes[1] !== shapes[2]) this.triedNs.add(dueNs);
      });
  }
}
