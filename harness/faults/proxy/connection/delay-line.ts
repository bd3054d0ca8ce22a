import { readFileSync, writeFileSync } from "node:fs";
import TinyQueue from "tinyqueue";
import type { ActiveFault } from "../network-fault.ts";
import type { DelayErrors } from "./delay-errors.ts";

/** Bytes that wait to be written, or an action that waits until everything before it has been written. */
interface QueuedWrite {
  bytes: Buffer | undefined;
  action: (() => void) | undefined;
  /** When it may be written, on the scale of `performance.now()`. */
  dueMs: number;
  queuedAtMs: number;
  heldBy: FaultDelay | undefined;
}

/** A fault holds bytes back until a time, or until the fault is over. */
export interface FaultDelay {
  fault: ActiveFault;
  untilMs: number;
}

/**
 * The end of one direction of a connection: writes bytes in their order, each at its time. A gate stops the writing:
 * `hold` keeps the bytes for later, `lose` drops them. After a loss nothing is written any more: TCP has no gaps.
 */
export class WriteQueue implements DelayedWriter {
  wakeAtMs = Number.POSITIVE_INFINITY;
  /** Number of bytes that wait. */
  size = 0;
  hasLost = false;
  private gate: "hold" | "lose" | undefined;
  private writes: QueuedWrite[] = [];
  /** Index of the first write that waits. */
  private head = 0;
  private lastDueMs = 0;
  private readonly write: (bytes: Buffer) => void;
  private readonly onChange: () => void;
  private readonly delayLine: DelayLine;

  /** `onChange` is called when the queue has become empty or has lost bytes. */
  constructor(write: (bytes: Buffer) => void, onChange: () => void, delayLine: DelayLine) {
    this.write = write;
    this.onChange = onChange;
    this.delayLine = delayLine;
  }

  /** True if bytes would be written at once. */
  get isOpen(): boolean {
    return this.isEmpty && this.gate === undefined && !this.hasLost;
  }

  add(bytes: Buffer, nowMs: number, dueMs: number, heldBy?: FaultDelay): void {
    if (this.hasLost || bytes.length === 0) return;
    if (heldBy === undefined && dueMs <= nowMs && this.isOpen) {
      this.write(bytes);
      return;
    }
    this.size += bytes.length;
    this.enqueue({ bytes, action: undefined, dueMs, queuedAtMs: nowMs, heldBy });
  }

  /** Does something once all bytes before it have been written. It is never done if some of them are lost. */
  after(action: () => void, dueMs = 0): void {
    if (this.hasLost) return;
    const nowMs = performance.now();
    if (dueMs <= nowMs && this.isOpen) action();
    else this.enqueue({ bytes: undefined, action, dueMs, queuedAtMs: nowMs, heldBy: undefined });
  }

  setGate(gate: "hold" | "lose" | undefined): void {
    this.gate = gate;
    this.lastDueMs = performance.now();
    this.writeDue(this.lastDueMs);
  }

  /** Drops the waiting bytes and all later bytes. */
  lose(): void {
    if (this.hasLost) return;
    this.hasLost = true;
    this.clear();
    this.onChange();
  }

  /** Drops the waiting bytes, as a TCP reset does. */
  clear(): void {
    this.writes = [];
    this.head = 0;
    this.size = 0;
  }

  /** Writes what this fault holds back. With `ignoresDelays`, everything that waits is due now. */
  release(fault: ActiveFault, { ignoresDelays = false } = {}): void {
    const nowMs = performance.now();
    // Bytes that waited behind a held write do not count as late.
    this.lastDueMs = nowMs;
    for (const write of this.writes.slice(this.head)) {
      if (write.heldBy?.fault === fault) write.heldBy = undefined;
      if (ignoresDelays) write.dueMs = Math.min(write.dueMs, nowMs);
    }
    this.writeDue(nowMs);
  }

  writeDue(startMs: number): void {
    let nowMs = startMs;
    let hasWritten = false;
    while (!this.isEmpty && this.gate !== "hold") {
      if (this.gate === "lose") {
        this.lose();
        return;
      }
      const write = this.writes[this.head] as QueuedWrite;
      const atMs = Math.max(write.dueMs, write.heldBy?.untilMs ?? 0);
      if (atMs > nowMs) {
        if (atMs !== Number.POSITIVE_INFINITY) this.delayLine.wakeAt(this, atMs);
        break;
      }
      this.removeFirst();
      hasWritten = true;
      if (write.bytes) {
        nowMs = performance.now();
        // A write is never due before the writes in front of it.
        this.lastDueMs = Math.max(this.lastDueMs, atMs);
        if (atMs > write.queuedAtMs) this.delayLine.errors?.record(nowMs - this.lastDueMs);
        this.write(write.bytes);
      }
      write.action?.();
    }
    if (hasWritten && this.isEmpty) this.onChange();
  }

  private get isEmpty(): boolean {
    return this.head === this.writes.length;
  }

  private enqueue(write: QueuedWrite): void {
    this.writes.push(write);
    if (this.writes.length - this.head === 1 || this.gate === "lose") this.writeDue(write.queuedAtMs);
  }

  private removeFirst(): void {
    this.size -= this.writes[this.head]?.bytes?.length ?? 0;
    this.head++;
    if (this.head === this.writes.length) this.clear();
    else if (this.head >= 4096) {
      this.writes = this.writes.slice(this.head);
      this.head = 0;
    }
  }
}

/** Something that has bytes to write at a later time. */
interface DelayedWriter {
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
  /** Undefined: nobody asks how exact the delays are. */
  readonly errors: DelayErrors | undefined;
  private readonly queue = new TinyQueue<{ atMs: number; writer: DelayedWriter }>([], (a, b) => a.atMs - b.atMs);
  private readonly timer: ExactTimer;
  private isWaking = false;

  constructor(startTimer: StartTimer, errors?: DelayErrors) {
    this.errors = errors;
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
    // The timer slack was not changed, so `napOverrunMs` keeps its default.
  }
}

const napCell = new Int32Array(new SharedArrayBuffer(4));
/** The timer begins to poll this long before its time, ms. A Node timer may be more than a millisecond late. */
const turningMs = 2;
const longNapMs = 0.05;
const shortNapMs = 0.015;
const longestNodeTimerMs = 2 ** 31 - 1;
/** By how much a nap may end late. */
let napOverrunMs = 0.12;
