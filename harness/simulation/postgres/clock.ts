import { real } from "../../postgres/real.ts";
import { CLOCK_FILE } from "./shadows.ts";

/** A moment as SQL takes it, to the microsecond. */
export function formatTime(epochMs: number, sinceNs = 0): string {
  const us = Math.floor((epochMs % 1) * 1e3 + sinceNs / 1e3);
  const upToMs = new Date(Math.floor(epochMs) + Math.floor(us / 1e3)).toISOString().slice(0, -1);
  return `${upToMs}${String(us % 1e3).padStart(3, "0")}Z`;
}

/** What the functions of `shadows.ts` tell a backend. Only one backend runs at a time, so one file serves all. */
export class ClockFile {
  private readonly descriptor: number;

  constructor(folder: string) {
    this.descriptor = real.openSync(`${folder}/data/${CLOCK_FILE}`, "r+");
  }

  /** @param sessions what `simulated_sessions()` reads: rows with semicolons between them, and numbers with commas */
  set(transaction: string, statement: string, now: string, pid: number, sessions = ""): void {
    real.writeSync(this.descriptor, `${transaction} ${statement} ${now} ${pid} ${sessions} `, 0);
  }

  close(): void {
    real.closeSync(this.descriptor);
  }
}
