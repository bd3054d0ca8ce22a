// The wall clock of one set of servers and of its workers, which libfaketime sets.
import { chmodSync, mkdtempSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { CLOCK_FILE, mendFaketime, WALL_CLOCK_ONLY } from "../redis/faketime.ts";
import type { Environment } from "./shell.ts";

/** Servers follow each move at once. A program keeps the clock with which it has started, because its timers would not notice a move. */
export class MovedClock {
  readonly library: string;
  readonly serverEnvironment: Record<string, string>;
  private readonly file: string;
  /** The offset is in whole seconds, because libfaketime reads a fraction by the locale of the program. */
  private offsetS: number;

  /** @param installed the path of libfaketime. The supervisor removes the copy when the run ends */
  constructor(installed: string, startMs: number, supervisor: Pick<Supervisor, "ownFolder">) {
    const folder = mkdtempSync(join(tmpdir(), "holdfast-clock-"));
    supervisor.ownFolder(folder);
    // PostgreSQL may run as another user.
    chmodSync(folder, 0o755);
    this.library = join(folder, "libfaketime.so.1");
    this.file = join(folder, CLOCK_FILE);
    publish(this.library, mendFaketime(readFileSync(installed)));
    this.offsetS = Math.floor((startMs - Date.now()) / 1000);
    this.advance(0);
    this.serverEnvironment = {
      ...WALL_CLOCK_ONLY,
      LD_PRELOAD: this.library,
      FAKETIME_TIMESTAMP_FILE: this.file,
      FAKETIME_NO_CACHE: "1",
    };
  }

  nowMs(): number {
    return Date.now() + this.offsetS * 1000;
  }

  /** Moves the clock forward by the whole seconds of this time, and returns them in ms. It never goes back, because rows outlast a round. */
  advance(ms: number): number {
    const stepS = Math.max(0, Math.floor(ms / 1000));
    this.offsetS += stepS;
    publish(this.file, `${formatOffset(this.offsetS)}\n`);
    return stepS * 1000;
  }

  /** The environment of a program that starts now. @param behindS by how much its clock is wrong */
  applyTo(env: Environment, behindS = 0): Environment {
    return {
      ...env,
      ...WALL_CLOCK_ONLY,
      LD_PRELOAD: [this.library, env.LD_PRELOAD].filter(Boolean).join(":"),
      FAKETIME: formatOffset(this.offsetS - behindS),
    };
  }
}

const formatOffset = (seconds: number): string => `${seconds < 0 ? "" : "+"}${seconds}`;

/** Writes a file for all users, none of whom ever sees half of it. */
function publish(file: string, content: string | Buffer): void {
  writeFileSync(`${file}.new`, content);
  chmodSync(`${file}.new`, 0o644);
  renameSync(`${file}.new`, file);
}
