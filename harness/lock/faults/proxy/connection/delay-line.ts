import { readFileSync, writeFileSync } from "node:fs";
import { build } from "hdr-histogram-js";
import TinyQueue from "tinyqueue";

/** Something that has bytes to write at a later time. */
export interface DelayedWriter {
  /** When the delay line will wake this writer. Infinity: no time is set. */
  wakeAtMs: number;
  writeDue(nowMs: number): void;
}

/** Calls back at the time that was set last, on the scale of `performance.now()`; Infinity: not at all. */
interface ExactTimer {
  set(atMs: number): void;
}

type StartTimer = (onTime: (nowMs: number) => void) => ExactTimer;

/** Wakes every delayed writer at its time. One timer serves all of them. */
export class DelayLine {
  readonly errors = new DelayErrors();
  private readonly queue = new TinyQueue<{ atMs: number; writer: DelayedWriter }>([], (a, b) => a.atMs - b.atMs);
  private readonly timer: ExactTimer;
  private isWaking = false;

  constructor(startTimer: StartTimer) {
    this.timer = startTimer((nowMs) => this.wakeWriters(nowMs));
  }

  /** An earlier time replaces a later one. A later time is ignored: the writer is woken before it and can ask again. */
  wakeAt(writer: DelayedWriter, atMs: number): void {
    if (writer.wakeAtMs <= atMs) return;
    writer.wakeAtMs = atMs;
    this.queue.push({ atMs, writer });
    if (!this.isWaking && this.queue.peek()?.writer === writer) this.timer.set(atMs);
  }

  private wakeWriters(nowMs: number): void {
    this.isWaking = true;
    for (let first = this.queue.peek(); first && first.atMs <= nowMs; first = this.queue.peek()) {
      this.queue.pop();
      // A writer that was moved to an earlier time is on the list twice, and has been woken already.
      if (first.writer.wakeAtMs !== first.atMs) continue;
      first.writer.wakeAtMs = Number.POSITIVE_INFINITY;
      first.writer.writeDue(nowMs);
    }
    this.isWaking = false;
    this.timer.set(this.queue.peek()?.atMs ?? Number.POSITIVE_INFINITY);
  }
}

/** How late delayed bytes were written: time of the write - (time of the read + delay asked for). */
export class DelayErrors {
  private readonly histogramNs = build({
    lowestDiscernibleValue: 1,
    highestTrackableValue: longestErrorNs,
    numberOfSignificantValueDigits: 3,
    useWebAssembly: false,
  });

  record(errorMs: number): void {
    this.histogramNs.recordValue(Math.max(0, Math.min(longestErrorNs, Math.round(errorMs * 1e6))));
  }

  get summary(): { count: number; p50Ms: number; p99Ms: number; maxMs: number } {
    const atMs = (percentile: number) => this.histogramNs.getValueAtPercentile(percentile) / 1e6;
    const { totalCount, maxValue } = this.histogramNs;
    return { count: totalCount, p50Ms: atMs(50), p99Ms: atMs(99), maxMs: maxValue / 1e6 };
  }

  reset(): void {
    this.histogramNs.reset();
  }
}

/**
 * Calls back at an exact time. Node's own timers are not enough: they count whole milliseconds and are late.
 *
 * ```
 * set          2 ms before             60 us before   time
 * |-- Node timer --|-- turns with naps --|-- turns --|
 * ```
 *
 * For the last 2 ms the event loop keeps turning, so that sockets are read. Between two turns the process naps for at
 * most 50 us, which leaves the processor to others. A nap can end 60 us late, so the last 60 us have none.
 *
 * Bytes that arrive during a nap are read when it ends. While some are expected at any moment naps are therefore short.
 * They are not left out, since the sender of these bytes may be waiting for this processor.
 */
export class PreciseTimer implements ExactTimer {
  /** On the scale of `performance.now()`; Infinity while no time is set. */
  private atMs = Number.POSITIVE_INFINITY;
  private nodeTimer: NodeJS.Timeout | undefined;
  private isTurning = false;
  private readonly onTime: (nowMs: number) => void;
  private readonly awaitsBytes: () => boolean;
  private readonly turn = () => this.onTurn();

  constructor(onTime: (nowMs: number) => void, awaitsBytes: () => boolean = () => false) {
    this.onTime = onTime;
    this.awaitsBytes = awaitsBytes;
  }

  /** Replaces the time that was set. */
  set(atMs: number): void {
    this.atMs = atMs;
    if (!this.isTurning) this.wait();
  }

  private wait(): void {
    clearTimeout(this.nodeTimer);
    this.nodeTimer = undefined;
    if (this.atMs === Number.POSITIVE_INFINITY) return;
    const leftMs = this.atMs - performance.now();
    if (leftMs > turningMs + 1) {
      this.nodeTimer = setTimeout(() => this.wait(), Math.min(leftMs - turningMs, longestNodeTimerMs));
      return;
    }
    this.isTurning = true;
    setImmediate(this.turn);
  }

  private onTurn(): void {
    let nowMs = performance.now();
    if (nowMs >= this.atMs) {
      this.atMs = Number.POSITIVE_INFINITY;
      this.onTime(nowMs);
      nowMs = performance.now();
    }
    const leftMs = this.atMs - nowMs;
    if (leftMs > turningMs + 1) {
      this.isTurning = false;
      this.wait();
      return;
    }
    const napMs = Math.min(this.awaitsBytes() ? shortNapMs : longNapMs, leftMs - napOverrunMs);
    if (napMs > 0.004) Atomics.wait(napCell, 0, 0, napMs);
    setImmediate(this.turn);
  }
}

/**
 * Makes the naps of this process more exact: asks Linux for a timer slack of 1 ns in place of 50 us. Where that is
 * refused, and on other systems, naps end later and the timer spins for longer.
 */
export function reduceTimerSlack(): void {
  const slackFile = "/proc/self/timerslack_ns";
  try {
    writeFileSync(slackFile, "1");
    if (readFileSync(slackFile, "utf8").trim() === "1") napOverrunMs = 0.06;
  } catch {
    // The longer overrun stays.
  }
}

const longestErrorNs = 60_000_000_000;
const napCell = new Int32Array(new SharedArrayBuffer(4));
/** How long before its time the timer begins to turn. A Node timer may be more than a millisecond late. */
const turningMs = 2;
const longNapMs = 0.05;
const shortNapMs = 0.015;
const longestNodeTimerMs = 2 ** 31 - 1;
/** By how much a nap may end late. */
let napOverrunMs = 0.12;
