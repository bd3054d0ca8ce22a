import type { Timetable } from "./plan.ts";
import type { Recorder } from "./record/recorder.ts";
import { findEarlyMs, findNextTick, findPreviousTick, formatTime } from "./timetable.ts";

export interface Tick {
  /** By the wall clock, ms since the Unix epoch. */
  wallMs: number;
  /** The same, in ns since the start of the run. */
  dueNs: number;
  /** From then on, an effect belongs to this tick. */
  opensNs: number;
  /** The time since the tick before it. */
  gapMs: number;
}

/** The clock of a real run that skips the waits between ticks. */
interface MovedTime {
  nowMs: number;
  /** From how long before a tick an effect belongs to it. */
  earlyMs: number;
  /** The ticks within this time from now are not owed. */
  skipsMs: number;
}

/** So often a ticker looks whether the clock was moved. */
const POLL_INTERVAL_MS = 100;

/** The load of `--due`. Nobody sends this work: the ticker only records when it is owed. */
export class Ticker {
  readonly timetable: Timetable;
  /** The first tick that has not opened. */
  next: Tick;
  /** By how much the wall clock was moved since the ticker began. */
  skippedMs = 0;
  /** Called when a tick opens. */
  onTick: ((tick: Tick) => void) | undefined;
  private readonly recorder: Pick<Recorder, "now" | "mark">;
  /** The wall clock at the start of the run. */
  private epochMs: number;
  private readonly moved: MovedTime | undefined;

  constructor(timetable: Timetable, recorder: Pick<Recorder, "now" | "mark">, moved?: MovedTime) {
    this.timetable = timetable;
    this.recorder = recorder;
    this.moved = moved;
    const nowMs = moved?.nowMs ?? Date.now();
    this.epochMs = nowMs - Math.floor(recorder.now() / 1e6);
    const firstMs = findNextTick(timetable, nowMs + Math.max(0, moved?.skipsMs ?? 0));
    this.next = this.makeTick(firstMs, findNextTick(timetable, firstMs) - firstMs);
    if (this.next.opensNs <= recorder.now()) this.advance();
  }

  /** Records each tick when it opens. It ends only when `sleep` rejects. */
  async run(sleep: (ms: number) => Promise<void>): Promise<never> {
    for (;;) {
      while (this.moved && this.next.opensNs - this.recorder.now() > POLL_INTERVAL_MS * 1e6)
        await sleep(POLL_INTERVAL_MS);
      const tick = this.next;
      await sleep(Math.max(0, (tick.opensNs - this.recorder.now()) / 1e6));
      if (tick !== this.next) continue;
      const { dueNs, opensNs } = tick;
      this.recorder.mark("tick", { name: formatTime(this.timetable, tick.wallMs), dueNs, opensNs });
      this.advance();
      this.onTick?.(tick);
    }
  }

  /** The wall clock was moved forward, and not past the next tick. */
  skip(byMs: number): void {
    this.epochMs += byMs;
    this.skippedMs += byMs;
    this.next = this.makeTick(this.next.wallMs, this.next.gapMs);
    this.recorder.mark("clock-moved", { byMs });
  }

  /** Makes a later tick the next one. Those before it are not owed. */
  omitUntil(wallMs: number): void {
    this.next = this.makeTick(wallMs, wallMs - findPreviousTick(this.timetable, wallMs));
  }

  /** A time of the run, as the program's clock shows it. */
  formatTime(atNs: number): string {
    return formatTime(this.timetable, this.epochMs + atNs / 1e6);
  }

  private advance(): void {
    const wallMs = findNextTick(this.timetable, this.next.wallMs);
    this.next = this.makeTick(wallMs, wallMs - this.next.wallMs);
  }

  private makeTick(wallMs: number, gapMs: number): Tick {
    const dueNs = (wallMs - this.epochMs) * 1e6;
    const earlyMs = this.moved?.earlyMs ?? findEarlyMs(this.timetable, wallMs, gapMs);
    return { wallMs, dueNs, gapMs, opensNs: dueNs - earlyMs * 1e6 };
  }
}
