import { readFileSync, writeFileSync } from "node:fs";
import TinyQueue from "tinyqueue";
import type { ActiveFault } from "../network-fault.ts";
import type { DelayErrors } from "./delay-errors.ts";

/** Bytes that wait to be written, or an action that waits until everything before it has been written. */
interface QueuedWrite {
  bytes: Buffer | undefined;
  action: (() => void) | undefined;
  /** The earliest time for this write, as a `performance.now()` value. */
  dueMs: number;
  queuedAtMs: number;
  heldBy: FaultDelay | undefined;
}

/** A delay that a fault imposes on a write. It ends at `untilMs` or with the fault, whichever comes first. */
export interface FaultDelay {
  fault: ActiveFault;
  untilMs: number;
}

/**
 * The output queue for one direction of a proxied connection. It writes chunks in order, each when it is due. A fault
 * can gate it: `hold` buffers the bytes, and `lose` drops them. After a drop nothing more is written, because a TCP
 * stream cannot have gaps.
 */
export class WriteQueue implements DelayedWriter {
  wakeAtMs = Number.POSITIVE_INFINITY;
  /** The number of queued bytes. */
  size = 0;
  hasLost = false;
  private gate: "hold" | "lose" | undefined;
  private writes: QueuedWrite[] = [];
  /** The index in `writes` of the next pending write. */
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

  /** Whether new bytes can be written immediately, because nothing is queued or blocked. */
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

  /** Runs `action` once all queued bytes have been written. It never runs if any of them are dropped. */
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

  /**
   * Releases the writes that this fault is holding back. With `ignoresDelays`, every queued write becomes due
   * immediately.
   */
  release(fault: ActiveFault, { ignoresDelays = false } = {}): void {
    const nowMs = performance.now();
    // Restart the lateness baseline, so that time spent behind a held write is not recorded as timer error.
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
        // Writes are ordered, so measure this write's lateness from its own due time or its predecessor's, whichever is
        // later.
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

/** A write queue as `DelayLine` sees it: it holds delayed bytes, and must be woken when they are due. */
interface DelayedWriter {
  /** When `DelayLine` will next call `writeDue`, or Infinity if no call is scheduled. */
  wakeAtMs: number;
  writeDue(nowMs: number): void;
}

/**
 * A high-resolution timer with a single deadline, given as a `performance.now()` value. Setting Infinity cancels it.
 */
interface ExactTimer {
  set(atMs: number): void;
}

type StartTimer = (onTime: (nowMs: number) => void) => ExactTimer;

/** Wakes every delayed writer at its time. One timer serves all of them. */
export class DelayLine {
  /** A histogram of how late the delayed writes were. Undefined if these statistics are not collected. */
  readonly errors: DelayErrors | undefined;
  private readonly queue = new TinyQueue<{ atMs: number; writer: DelayedWriter }>([], (a, b) => a.atMs - b.atMs);
  private readonly timer: ExactTimer;
  private isWaking = false;

  constructor(startTimer: StartTimer, errors?: DelayErrors) {
    this.errors = errors;
    this.timer = startTimer((nowMs) => this.wakeWriters(nowMs));
  }

  /**
   * Schedules a writer's wake-up. Only its earliest time is kept, because a writer can reschedule itself when woken.
   */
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
      // Skip a stale queue entry, left behind when the writer was rescheduled to an earlier time.
      if (first.writer.wakeAtMs !== first.atMs) continue;
      first.writer.wakeAtMs = Number.POSITIVE_INFINITY;
      first.writer.writeDue(nowMs);
    }
    this.isWaking = false;
    this.timer.set(this.queue.peek()?.atMs ?? Number.POSITIVE_INFINITY);
  }
}

/**
 * A timer with sub-millisecond precision. Node's own timers count whole milliseconds, and fire late.
 *
 * ```
 * set          2 ms before                  60 us before   deadline
 * |-- Node timer --|-- polling with sleeps --|-- polling --|
 * ```
 *
 * For the last 2 ms, the timer polls on every event loop turn, so that sockets are still read. Between turns, the
 * process sleeps for at most 50 us to free the CPU. A sleep can overshoot by 60 us, so there is none in the last 60 us.
 *
 * Bytes that arrive during a sleep are read only afterwards, so sleeps are shorter while a reply is imminent. They are
 * not skipped, because the reply's sender may be waiting for this CPU.
 */
export class PreciseTimer implements ExactTimer {
  /** The timer's deadline as a `performance.now()` value, or Infinity if it is not set. */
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

  /** Sets the timer's deadline, replacing any previous one. */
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
 * Makes short sleeps more precise, by lowering Linux's timer slack from 50 us to 1 ns. Where that is not possible, the
 * timer spins for longer instead.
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
/** How long before its deadline the timer starts polling, in ms. A Node timer may be more than 1 ms late. */
const turningMs = 2;
const longNapMs = 0.05;
const shortNapMs = 0.015;
const longestNodeTimerMs = 2 ** 31 - 1;
/** How much a short sleep may overshoot. The timer spins instead of sleeping for this long before its deadline. */
let napOverrunMs = 0.12;
