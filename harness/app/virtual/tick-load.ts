// The workload for a cron job in virtual time: one tick without faults, one with faults, and a third that checks recovery.

import { waitUntil } from "../../program/clock.ts";
import { listWorkers } from "../../program/plan.ts";
import { listEffects } from "../../program/record/events.ts";
import type { Ticker } from "../../program/ticker.ts";
import { type Service, START_WITHIN_MS } from "../../program/virtual/service.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { maxJobDurationMs, verifyCronSchedule } from "../trial/other-timetable.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { countConsecutiveTicks, listSameTimeTicks, listWarmUpTicks } from "./calendar.ts";
import { FAULT_WINDOW_MS, isFaultActive } from "./loads.ts";
import { fastForwardUntil } from "./pass-time.ts";
import { NO_PROGRESS_TIMEOUT_MS, startWorkers, stopWorkers } from "./testbed.ts";
import {
  chooseLongFaultMs,
  JUST_BEFORE_TICK_MS,
  listDstSchedules,
  listKillsAtClaim,
  listTickFaults,
} from "./tick-faults.ts";

/** A scheduler that wakes at a tick sends its first command within this time. */
const WAKE_UP_WINDOW_MS = 200;
/** How long after an effect faults are still injected, so that they can hit commands such as a lock release. */
const WAIT_AFTER_EFFECT_MS = 500;
/** The month-long test stops at this many effects. It has fewer than 500 ticks, so the program must be catching up on all skipped ones. */
const MAX_EFFECTS = 2_000;

export class CronWorkload {
  private readonly service: Service;
  private readonly ticker: Ticker;
  /** The ticks at which the program sent a command, after it had been silent. */
  private readonly triedNs = new Set<number>();
  /** True in a search's first schedule, where a missed tick may mean a wrong `--due` instead of a bug. */
  private readonly isFirst: boolean;
  private readonly firstMs: number;

  constructor(service: Service, ticker: Ticker) {
    this.service = service;
    this.ticker = ticker;
    this.firstMs = ticker.next.wallMs;
    const { scene } = service.place;
    this.isFirst = scene.order.keeps === "commands" && service.loadName === undefined;
    ticker.onTick = ({ dueNs }) => this.watchTick(dueNs);
    ticker.run(service.clock.sleep).catch((error: unknown) => scene.threw(error));
  }

  /** Plays the first tick, and measures how long its run takes. */
  async playBaseline(): Promise<void> {
    const { service, ticker } = this;
    const { plan, clock, recorder, activity } = service;
    const { opensNs, dueNs } = ticker.next;
    await this.passUntil(dueNs);
    const hasRun = () => activity.workedNs() >= opensNs;
    await waitUntil(clock, hasRun, maxJobDurationMs(plan));
    // Keep waiting, so that the error can say when the program does run.
    if (!hasRun()) await this.passUntil(Math.max(ticker.next.dueNs, recorder.now()), hasRun);
    service.paceMs = Math.max(0, nsToMs((activity.firstWorkNs(opensNs) ?? 0) - dueNs));
    await service.effects.caughtUp();
    if (this.isFirst)
      service.place.scene.schedules = [
        ...listDstSchedules(plan, ticker.timetable),
        ...(this.isCalendarLonger() ? [{ trial: ["calendar"], faults: [] }] : []),
        ...listTickFaults(service, ticker.next.gapMs),
      ];
  }

  /** Runs the ticks between the baseline tick and the recovery check. */
  play(): Promise<void> {
    return this.service.loadName === "calendar" ? this.playCalendar() : this.playFaults();
  }

  /** Whether the month-long test covers more ticks than a normal schedule. For a monthly job it does not. */
  private isCalendarLonger(): boolean {
    return listSameTimeTicks(this.ticker.timetable, this.firstMs).at(-1)! > this.ticker.next.wallMs;
  }

  private async playCalendar(): Promise<void> {
    const { ticker, firstMs } = this;
    for (let left = countConsecutiveTicks(ticker.timetable, firstMs); left > 0; left--)
      await this.passUntil(ticker.next.dueNs);
    for (const tickMs of listSameTimeTicks(ticker.timetable, firstMs)) {
      if (tickMs < ticker.next.wallMs) continue;
      // Wait until just before the next tick, when the workers are most likely to be idle.
      await this.passUntil(ticker.next.opensNs - msToNs(1));
      await this.service.effects.caughtUp();
      // Stop after a missed tick, because catching up on skipped ticks would hide it.
      if (!this.isIdle()) return;
      if (listEffects(this.service.recorder.events).length > MAX_EFFECTS) {
        this.service.place.scene.remarks.warnings.calendar = `The program catches up on every skipped tick, so a whole month would take too long. No tick after ${ticker.formatTime(ticker.next.dueNs)} was tested.`;
        return;
      }
      await this.skipTo(tickMs);
      while (ticker.next.wallMs <= tickMs) await this.passUntil(ticker.next.dueNs);
    }
  }

  /** Skips ahead to a tick, since a month can have millions. The workers are stopped meanwhile, because paused ones might run every missed tick when they resume. */
  private async skipTo(tickMs: number): Promise<void> {
    const { service, ticker } = this;
    const { plan, recorder } = service;
    const [startMs, ...warmUp] = listWarmUpTicks(ticker.timetable, tickMs, plan.startWithinMs ?? START_WITHIN_MS);
    // Skip ticks only if the break is long enough for the old workers' leases to expire.
    if (startMs! - ticker.next.wallMs < NO_PROGRESS_TIMEOUT_MS) return;
    recorder.mark("ticks-skipped", {});
    service.place.scene.mayBeBusy = true;
    ticker.omitUntil(tickMs);
    const { dueNs } = ticker.next;
    const passUntilWall = (wallMs: number) => this.passUntil(dueNs - msToNs(tickMs - wallMs));
    await stopWorkers(service, listWorkers(plan), "so that ticks can be skipped");
    // Start the workers on a period boundary, so that `setInterval` lines up with the ticks.
    await passUntilWall(startMs! + 1);
    startWorkers(service);
    for (const wallMs of warmUp) await passUntilWall(wallMs);
  }

  /** Runs the tick at which faults are injected, or the ticks around a daylight saving change. */
  private async playFaults(): Promise<void> {
    const { service, ticker } = this;
    const { sim, clock, activity, paceMs, workers } = service;
    const { scene } = service.place;
    const [, ticks = 1] = scene.order.schedule.trial ?? [];
    for (let played = 1; played < Number(ticks); played++) await this.passUntil(ticker.next.dueNs);
    const { opensNs, dueNs, gapMs } = ticker.next;
    await this.passUntil(dueNs - msToNs(chooseLongFaultMs(gapMs)));
    scene.reachMoment("(between ticks)", workers);
    await this.passUntil(dueNs - msToNs(JUST_BEFORE_TICK_MS));
    await sim.run(async () => {
      scene.reachMoment("(tick)", workers);
      await waitUntil(clock, () => activity.workedNs() >= opensNs, FAULT_WINDOW_MS + 2 * paceMs);
      await clock.sleep(WAIT_AFTER_EFFECT_MS);
      await waitUntil(clock, () => !isFaultActive(service), 2 * FAULT_WINDOW_MS);
    });
    scene.schedules?.push(...listKillsAtClaim(service, opensNs));
  }

  /** @throws UsageError if the program's cron schedule differs from `--due` */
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

  private watchTick(dueNs: number): void {
    const { stage, traffic } = this.service.place.scene;
    // Sample a hash of the traffic twice before the tick and once after it. If only the last sample differs, the program woke at the tick.
    const shapes: number[] = [];
    for (const offsetMs of [-WAKE_UP_WINDOW_MS, -1, WAKE_UP_WINDOW_MS])
      stage.after(nsToMs(dueNs) + offsetMs - stage.nowMs(), () => {
        shapes.push(traffic.shape);
        if (shapes.length === 3 && shapes[0] === shapes[1] && shapes[1] !== shapes[2]) this.triedNs.add(dueNs);
      });
  }
}
