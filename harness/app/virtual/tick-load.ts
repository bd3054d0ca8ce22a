// The load of `--due` in virtual time: one tick without faults, and one with them. The trial's probe is a third.

import { waitUntil } from "../../program/clock.ts";
import type { Ticker } from "../../program/ticker.ts";
import type { Service } from "../../program/virtual/service.ts";
import { isUndone } from "../judge/guarantee.ts";
import { readLedger } from "../record/ledger.ts";
import { limitRunMs, refuseOtherTimetable } from "../trial/other-timetable.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { isFaultOn, WINDOW_MS } from "./loads.ts";
import { passUntil } from "./pass-time.ts";
import {
  chooseLongFaultMs,
  JUST_BEFORE_MS,
  listClockChangeLoads,
  listKillsAtClaim,
  listTickFaults,
  listWeekLoads,
} from "./tick-faults.ts";

/** A scheduler that wakes at a tick sends its first command within this time. */
const WAKES_WITHIN_MS = 200;
/** The commands after an effect, such as the release of a lock, get faults for this long. */
const AFTER_EFFECT_MS = 500;

export class TickLoad {
  private readonly service: Service;
  private readonly ticker: Ticker;
  /** The ticks at which the program sent a command, after it had been silent. */
  private readonly triedNs = new Set<number>();
  /** True: this is the first schedule of a search. In any other, a missed tick is a finding. */
  private readonly isFirst: boolean;

  constructor(service: Service, ticker: Ticker) {
    this.service = service;
    this.ticker = ticker;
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
    // A refusal says when the program does run.
    if (!hasRun()) await this.passUntil(Math.max(ticker.next.dueNs, recorder.now()), hasRun);
    service.paceMs = Math.max(0, nsToMs((activity.firstWorkNs(opensNs) ?? 0) - dueNs));
    await service.effects.caughtUp();
    if (this.isFirst)
      service.place.scene.schedules = [
        ...listClockChangeLoads(plan, ticker.timetable),
        ...listWeekLoads(ticker),
        ...listTickFaults(service, ticker.next.gapMs),
      ];
  }

  /** Plays the tick at which faults strike, or the ticks around a change of the clocks. */
  async playFaults(): Promise<void> {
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

  readonly passUntil = (endNs: number, isOver?: () => boolean): Promise<void> => {
    const { plan, recorder } = this.service;
    return passUntil(this.service, endNs, () => !readLedger(plan, recorder.events).units.some(isUndone), isOver);
  };

  private watchTick(dueNs: number): void {
    const { stage, traffic } = this.service.place.scene;
    // The shape changes with each command.
    const shapes: number[] = [];
    for (const offsetMs of [-WAKES_WITHIN_MS, -1, WAKES_WITHIN_MS])
      stage.after(nsToMs(dueNs) + offsetMs - stage.nowMs(), () => {
        shapes.push(traffic.shape);
        if (shapes.length === 3 && shapes[0] === shapes[1] && shapes[1] !== shapes[2]) this.triedNs.add(dueNs);
      });
  }
}
