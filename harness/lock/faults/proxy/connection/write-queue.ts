import type { ActiveFault } from "../network-fault.ts";
import type { DelayedWriter, DelayLine } from "./delay-line.ts";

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
        if (atMs > write.queuedAtMs) this.delayLine.errors.record(nowMs - this.lastDueMs);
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
