import type { Timetable } from "./plan.ts";
import type { Recorder } from "./record/recorder.ts";
import { findEarlyMs, findNextTick, formatTime } from "./timetable.ts";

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

/** The load of `--due`. Nobody sends this work: the ticker only records when it is owed. */
export class Ticker {
  readonly timetable: Timetable;
  /** The first tick that has not opened. */
  next: Tick;
  /** Is called when a tick opens. */
  onTick: ((tick: Tick) => void) | undefined;
  private readonly recorder: Pick<Recorder, "now" | "mark">;
  /** The wall clock at the start of the run. */
  private readonly epochMs: number;

  constructor(timetable: Timetable, recorder: Pick<Recorder, "now" | "mark">) {
    this.timetable = timetable;
    this.recorder = recorder;
    this.epochMs = Date.now() - Math.floor(recorder.now() / 1e6);
    const firstMs = findNextTick(timetable, Date.now());
    this.next = this.makeTick(firstMs, findNextTick(timetable, firstMs) - firstMs);
    if (this.next.opensNs <= recorder.now()) this.advance();
  }

  /** Records each tick when it opens. It ends only when `sleep` rejects. */
  async run(sleep: (ms: number) => Promise<void>): Promise<never> {
    for (;;) {
      const tick = this.next;
      await sleep(Math.max(0, (tick.opensNs - this.recorder.now()) / 1e6));
      const { dueNs, opensNs } = tick;
      this.recorder.mark("tick", { name: formatTime(this.timetable, tick.wallMs), dueNs, opensNs });
      this.advance();
      this.onTick?.(tick);
    }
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
    return { wallMs, dueNs, gapMs, opensNs: dueNs - findEarlyMs(this.timetable, wallMs, gapMs) * 1e6 };
  }
}
