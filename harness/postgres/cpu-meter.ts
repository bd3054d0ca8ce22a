import { real } from "./real.ts";

const buffer = Buffer.alloc(64);

/** Adds up the processor time of backends, so that `--time` counts it. Only Linux tells it. */
export class CpuMeter {
  private readonly files = new Map<number, { descriptor: number; ms: number }>();
  private totalMs = 0;

  add(pid: number): void {
    try {
      this.files.set(pid, { descriptor: real.openSync(`/proc/${pid}/schedstat`, "r"), ms: 0 });
    } catch {
      // Without /proc, this backend's time does not count towards `--time`.
    }
  }

  /** Call it while the process still exists. */
  remove(pid: number): void {
    const file = this.files.get(pid);
    if (!file) return;
    this.update(file);
    real.closeSync(file.descriptor);
    this.files.delete(pid);
  }

  /** The time since the last call, ms. */
  take(): number {
    for (const file of this.files.values()) this.update(file);
    const { totalMs } = this;
    this.totalMs = 0;
    return totalMs;
  }

  private update(file: { descriptor: number; ms: number }): void {
    try {
      const length = real.readSync(file.descriptor, buffer, 0, buffer.length, 0);
      const ms = Number.parseInt(buffer.toString("latin1", 0, length), 10) / 1e6;
      this.totalMs += ms - file.ms;
      file.ms = ms;
    } catch {
      // The process has ended by itself.
    }
  }
}
