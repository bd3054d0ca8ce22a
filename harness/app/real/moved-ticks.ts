// Plays ticks that are too far apart to wait for. Before each, the workers end, the clocks move, and new workers start.

import { hasRunnableThread } from "../../core/process-state.ts";
import { descendantsOf } from "../../core/supervisor/process-identity.ts";
import { measureSlowdown, waitUntil } from "../../program/clock.ts";
import type { MovedClock } from "../../program/moved-clock.ts";
import { type AppPlan, findTimetable, listWorkers } from "../../program/plan.ts";
import { type EffectEvent, listEffects } from "../../program/record/events.ts";
import type { Recorder } from "../../program/record/recorder.ts";
import { type Tick, Ticker } from "../../program/ticker.ts";
import { findNextTick } from "../../program/timetable.ts";
import type { Workers } from "../../program/workers.ts";
import { seenHolds } from "../infer/locks.ts";
import type { TickHabits } from "../infer/tick-habits.ts";
import { kindOf, type Request } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { isAtWork, UNSEEN_MS } from "../trial/progress.ts";
import { msToNs, nsToMs, type Testbed } from "../trial/testbed.ts";

const FIRST_LEAD_MS = 3_000;
const LONGEST_LEAD_MS = 48_000;
const LEAD_GROWTH = 4;
/** The workers must have started so long before a tick. Faults that must meet the tick begin then. */
const EVE_MS = 700;
/** No clock is ahead of the run's, so only an inexact timer has its effect before the tick. */
const EARLY_MS = 50;
/** How long to wait for a second effect of a tick, beside the time of the job. */
const REPEAT_MS = 1_500;
/** How long a worker may keep its lock after the effect. */
const RELEASE_MS = 50_000;
/** Workers rest if none of their threads was runnable in so many looks in a row. */
const RESTING_LOOKS = 3;

interface TickStage extends Testbed {
  recorder: Recorder;
  workers: Pick<Workers, "pidOf">;
  observation: { onRequest(listener: (request: Request) => void): unknown };
}

export interface PlayedTick {
  tick: Tick;
  effects: EffectEvent[];
  /** What the workers have sent since the tick before it was over. */
  requests: Request[];
}

/** Moves the clock to shortly before a tick. Call it before the first workers of a round start. Returns that lead, in ms. */
export function moveToFirstTick(plan: AppPlan, clock: MovedClock, habits: TickHabits | undefined): number {
  const leadMs = habits?.leadMs ?? plan.startWithinMs ?? FIRST_LEAD_MS * measureSlowdown();
  const tickMs = findNextTick(findTimetable(plan)!, Math.max(clock.nowMs(), habits?.endMs ?? 0) + leadMs);
  clock.advance(tickMs - leadMs - clock.nowMs());
  return leadMs;
}

/** Each tick is played by `approach` and then `finish`. A trial injects its faults between the two. */
export class MovedTicks {
  readonly ticker: Ticker;
  /** The baseline fills them in. The lead also grows in a later round, if the machine has become slower. */
  readonly habits: TickHabits;
  private readonly stage: TickStage;
  private readonly clock: MovedClock;
  private readonly requests: Request[] = [];
  private startedNs: number;

  constructor(stage: TickStage, clock: MovedClock, known: Partial<TickHabits> & Pick<TickHabits, "leadMs">) {
    this.stage = stage;
    this.clock = clock;
    this.habits = { runMs: 0, claims: [], endMs: 0, ...known };
    this.startedNs = stage.recorder.now();
    // The ticks within the lead are not owed, because the workers may still be starting.
    const moved = { nowMs: clock.nowMs(), earlyMs: EARLY_MS, skipsMs: known.leadMs - FIRST_LEAD_MS };
    this.ticker = new Ticker(findTimetable(stage.plan)!, stage.recorder, moved);
    stage.observation.onRequest((request) => {
      // A claim in a transaction holds only from its COMMIT on.
      if (!isStatement(request) || request.isCommitted) this.requests.push(request);
    });
  }

  /** Resolves just before a tick for which the workers have started in time. */
  async approach(): Promise<Tick> {
    const { stage, ticker, habits } = this;
    for (;;) {
      await this.skipWait();
      const tick = ticker.next;
      stage.show("waiting for the tick");
      const eveNs = tick.dueNs - msToNs(EVE_MS);
      const hasRested = await this.untilResting(eveNs);
      const hasHadLead = nsToMs(tick.dueNs - this.startedNs) > habits.leadMs - FIRST_LEAD_MS;
      await stage.clock.sleep(Math.max(0, nsToMs(eveNs - stage.recorder.now())));
      // A program that is still busy after the longest lead never rests.
      if (hasHadLead && (hasRested || !this.lengthenLead())) return tick;
      await this.untilResting(Math.min(eveNs + msToNs(habits.leadMs), this.findLastNs(tick)));
      await this.finish(tick, 0);
      this.close(tick, false);
    }
  }

  /** Waits for the effect of the tick, for its repeats, and for the end of the job. */
  async finish(tick: Tick, patienceMs = this.patienceMs): Promise<PlayedTick> {
    const { stage, ticker, habits } = this;
    const { clock, recorder, activity } = stage;
    await waitUntil(clock, () => ticker.next.wallMs > tick.wallMs);
    const lastNs = this.findLastNs(tick);
    const wait = (holds: () => boolean, limitMs: number) =>
      waitUntil(clock, holds, Math.min(limitMs, nsToMs(lastNs - recorder.now())));
    stage.show("waiting for the effect of the tick");
    await wait(() => activity.workedNs() >= tick.opensNs, patienceMs);
    await wait(() => false, (REPEAT_MS + habits.runMs) * clock.slowdown());
    await this.untilResting(Math.min(lastNs, recorder.now() + msToNs(this.patienceMs)));
    await wait(() => !this.hasOpenLock(tick), RELEASE_MS);
    await stage.catchUp();
    const effects = listEffects(recorder.events).filter(({ atNs }) => atNs >= tick.opensNs && atNs <= lastNs);
    return { tick, effects, requests: this.requests.splice(0) };
  }

  /** Plays a tick without faults. If nobody wakes for it, the workers may have started too late, so another tick takes its place. */
  async play(): Promise<PlayedTick> {
    for (;;) {
      const played = await this.finish(await this.approach());
      const counts = played.effects.length > 0 || this.wasAwake(played) || !this.lengthenLead();
      this.close(played.tick, counts);
      if (counts) return played;
    }
  }

  /** @param counts false: the tick owes nothing, and its effects are not judged */
  close({ dueNs }: Tick, counts: boolean): void {
    this.stage.recorder.mark("tick-over", { dueNs, counts });
  }

  /** Returns false if the lead is the longest already. */
  lengthenLead(): boolean {
    if (this.habits.leadMs >= LONGEST_LEAD_MS) return false;
    this.habits.leadMs = Math.min(LEAD_GROWTH * this.habits.leadMs, LONGEST_LEAD_MS);
    return true;
  }

  /** The processes of all workers, with those that they have started. */
  listProcesses(): number[] {
    const pids = listWorkers(this.stage.plan).flatMap((worker) => this.stage.workers.pidOf(worker) ?? []);
    return [...pids, ...descendantsOf(pids.map((pid) => ({ pid, startTime: "" }))).map(({ pid }) => pid)];
  }

  private get patienceMs(): number {
    return (UNSEEN_MS + 2 * this.habits.runMs) * this.stage.clock.slowdown();
  }

  /** The waits of a tick end in time for the next one. */
  private findLastNs({ wallMs, dueNs }: Tick): number {
    const gapMs = findNextTick(this.ticker.timetable, wallMs) - wallMs;
    return dueNs + msToNs(gapMs - Math.min(2 * EVE_MS, gapMs / 2));
  }

  private async skipWait(): Promise<void> {
    const { stage, ticker, clock, habits } = this;
    const spareMs = () => ticker.next.wallMs - habits.leadMs - clock.nowMs();
    if (spareMs() < UNSEEN_MS) return;
    stage.show("moving the clocks to the next tick");
    const before = ticker.next;
    await stage.restartWorkers(async () => {
      await stage.catchUp();
      // The workers took so long to end that a tick came meanwhile.
      for (const { tick } of stage.ledger())
        if (tick && tick.dueNs >= before.dueNs) this.close({ ...before, dueNs: tick.dueNs }, false);
      ticker.skip(clock.advance(spareMs()));
    });
    this.startedNs = stage.recorder.now();
  }

  /** A process that is starting, or that waits for a processor on a loaded machine, is runnable. Resolves with false if one is until `endNs`. */
  private untilResting(endNs: number): Promise<boolean> {
    const { clock, recorder } = this.stage;
    let looks = 0;
    const isResting = () => {
      looks = this.listProcesses().some(hasRunnableThread) ? 0 : looks + 1;
      return looks >= RESTING_LOOKS;
    };
    return waitUntil(clock, isResting, nsToMs(endNs - recorder.now()));
  }

  /** Whether a worker has tried to claim the tick. */
  private wasAwake({ tick, requests }: PlayedTick): boolean {
    const isTry = (request: Request) => this.habits.claims.some(({ kind }) => kind === kindOf(request));
    return requests.some((request) => request.atNs >= tick.opensNs && isTry(request));
  }

  /** The run's own restart must not leave a lock that blocks the next tick. A key with two digits in a row is taken to name its tick. */
  private hasOpenLock({ opensNs }: Tick): boolean {
    const { stage, ticker } = this;
    const open = seenHolds(stage.recorder.events).filter(
      (hold) => hold.grant.atNs >= opensNs && !hold.release && stage.isRunning(hold),
    );
    return open.some(({ key, leaseEndNs }) => isAtWork(stage) || (leaseEndNs > ticker.next.dueNs && !/\d\d/.test(key)));
  }
}
