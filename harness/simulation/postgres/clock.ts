import { real } from "../../postgres/real.ts";
import { CLOCK_FILE } from "./shadows.ts";

/** Formats a time as an ISO timestamp for SQL, with microsecond precision. */
export function formatTime(epochMs: number, sinceNs = 0): string {
  const us = Math.floor((epochMs % 1) * 1e3 + sinceNs / 1e3);
  const upToMs = new Date(Math.floor(epochMs) + Math.floor(us / 1e3)).toISOString().slice(0, -1);
  return `${upToMs}${String(us % 1e3).padStart(3, "0")}Z`;
}

/**
 * The file from which the SQL functions in `shadows.ts`, such as `now()`, read the virtual time. Only one PostgreSQL
 * backend runs at a time, so all can share one file.
 */
export class ClockFile {
  private readonly descriptor: number;

  constructor(folder: string) {
    this.descriptor = real.openSync(`${folder}/data/${CLOCK_FILE}`, "r+");
  }

  /**
   * Writes the virtual times and process id for the backend that runs next.
   * @param sessions the rows for `simulated_sessions()`, separated by semicolons, with comma-separated fields
   */
  set(transaction: string, statement: string, now: string, pid: number, sessions = ""): void {
    real.writeSync(this.descriptor, `${transaction} ${statement} ${now} ${pid} ${sessions} `, 0);
  }

  close(): void {
    real.closeSync(this.descriptor);
  }
}
