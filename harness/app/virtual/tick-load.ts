// The load of `--due` in virtual time: one tick without faults, and one with them. The trial's probe is a third.

import { waitUntil } from "../../program/clock.ts";
import { listWorkers } from "../../program/plan.ts";
import { listEffects } from "../../program/record/events.ts";
import type { Ticker } from "../../program/ticker.ts";
import { type Service, START_WITHIN_MS } from "../../program/virtual/service.ts";
import { isUndone } from "../judge/guarantee.ts";
import { readLedger } from "../record/ledger.ts";
import { limitRunMs, refuseOtherTimetable } from "../trial/other-timetable.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { countConsecutiveTicks, listRecurrences, listWarmUpTicks } from "./calendar.ts";
import { isFaultOn, WINDOW_MS } from "./loads.ts";
import { passUntil } from "./pass-time.ts";
import { NO_PROGRESS_TIMEOUT_MS, startWorkers, stopWorkers } from "./testbed.ts";
import {
  chooseLongFaultMs,
  JUST_BEFORE_MS,
  listClockChangeLoads,
  listKillsAtClaim,
  listTickFaults,
} from "./tick-faults.ts";

/** A scheduler that wakes at a tick sends its first command within this time. */
const WAKES_WITHIN_MS = 200;
/** The commands after an effect, such as the release of a lock, get faults for this long. */
const AFTER_EFFECT_MS = 500;
/** The calendar test has fewer than 500 ticks. Far more effects mean that the program catches up on skipped ticks. */
const MAX_EFFECTS = 2_000;

export class TickLoad {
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
    await waitUntil(clock, hasRun, limitRunMs(plan));
    // Keep waiting, so that the error can say when the program does run.
    if (!hasRun()) await this.passUntil(Math.max(ticker.next.dueNs, recorder.now()), hasRun);
    service.paceMs = Math.max(0, nsToMs((activity.firstWorkNs(opensNs) ?? 0) - dueNs));
    await service.effects.caughtUp();
    if (this.isFirst)
      service.place.scene.schedules = [
        ...listClockChangeLoads(plan, ticker.timetable),
        ...(this.isCalendarLonger() ? [{ trial: ["calendar"], faults: [] }] : []),
        ...listTickFaults(service, ticker.next.gapMs),
      ];
  }

  /** Plays the ticks between the first one and the probe. */
  play(): Promise<void> {
    return this.service.loadName === "calendar" ? this.playCalendar() : this.playFaults();
  }

  /** Whether the calendar test reaches further than a normal schedule. For a monthly job it does not. */
  private isCalendarLonger(): boolean {
    return listRecurrences(this.ticker.timetable, this.firstMs).at(-1)! > this.ticker.next.wallMs;
  }

  private async playCalendar(): Promise<void> {
    const { ticker, firstMs } = this;
    for (let left = countConsecutiveTicks(ticker.timetable, firstMs); left > 0; left--)
      await this.passUntil(ticker.next.dueNs);
    for (const tickMs of listRecurrences(ticker.timetable, firstMs)) {
      if (tickMs < ticker.next.wallMs) continue;
      // The workers are most likely idle just before a tick.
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

  /** A month has up to millions of ticks. Paused workers might run them all when they wake, so the time passes without workers. */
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

  /** Plays the tick at which faults strike, or the ticks around a change of the clocks. */
  private async playFaults(): Promise<void> {
    const { service, ticker } = this;
    const { sim, clock, activity, paceMs, workers } = service;
    const { scene } = service.place;
    const [, ticks = 1] = scene.order.schedule.trial ?? [];
    for (let played = 1; played < Number(ticks); played++) await this.passUntil(ticker.next.dueNs);
    const { opensNs, dueNs, gapMs } = ticker.next;
    await this.passUntil(dueNs - msToNs(chooseLongFaultMs(gapMs)));
    scene.reachMoment("(between ticks)", workers);
    await this.passUntil(dueNs - msToNs(JUST_BEFORE_MS));
    await sim.run(async () => {
      scene.reachMoment("(tick)", workers);
      await waitUntil(clock, () => activity.workedNs() >= opensNs, WINDOW_MS + 2 * paceMs);
      await clock.sleep(AFTER_EFFECT_MS);
      await waitUntil(clock, () => !isFaultOn(service), 2 * WINDOW_MS);
    });
    scene.schedules?.push(...listKillsAtClaim(service, opensNs));
  }

  /** @throws UsageError if the program has another timetable */
  checkTimetable(): void {
    const { plan, recorder } = this.service;
    if (this.isFirst) refuseOtherTimetable(plan, this.ticker, recorder.events, (dueNs) => this.triedNs.has(dueNs));
  }

  readonly passUntil = (endNs: number, isOver?: () => boolean): Promise<void> =>
    passUntil(this.service, endNs, this.isIdle, isOver);

  private readonly isIdle = (): boolean => {
    const { plan, recorder } = this.service;
    return !readLedger(plan, recorder.events).units.some(isUndone);
  };

  private watchTick(dueNs: number): void {
    const { stage, traffic } = this.service.place.scene;
    // `traffic.shape` changes with each command, so three samples show whether the program woke at the tick.
    const shapes: number[] = [];
    for (const offsetMs of [-WAKES_WITHIN_MS, -1, WAKES_WITHIN_MS])
      stage.after(nsToMs(dueNs) + offsetMs - stage.nowMs(), () => {
        shapes.push(traffic.shape);
        if (shapes.length === 3 && shapes[0] === shapes[1] && shapes[1] !== shapes[2]) this.triedNs.add(dueNs);
      });
  }
}
