import { real } from "./real.ts";

const buffer = Buffer.alloc(64);

/** Adds up the CPU time of PostgreSQL backends, so that it counts towards `--time`. It is available only on Linux. */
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

  /** Records a backend's final CPU time, and stops tracking it. Call this before the process exits. */
  remove(pid: number): void {
    const file = this.files.get(pid);
    if (!file) return;
    this.update(file);
    real.closeSync(file.descriptor);
    this.files.delete(pid);
  }

  /** Returns the CPU time used since the previous call, in ms. */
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
      // The backend has already exited.
    }
  }
}
