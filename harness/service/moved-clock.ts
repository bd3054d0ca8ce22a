// The wall clock of one set of servers and of its workers, which libfaketime sets.
import { chmodSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import {
  CLOCK_FILE,
  FAST_LIBRARY,
  followClockFile,
  preloadInProgram,
  preloadInRedis,
  WALL_CLOCK_ONLY,
} from "../redis/faketime.ts";
import type { RedisInstallation } from "../redis/find-system.ts";
import type { Environment } from "./shell.ts";

/**
 * Servers follow each move at once. A program keeps the clock with which it has started, because its timers would not
 * notice a move.
 */
export class MovedClock {
  readonly library: string;
  readonly serverEnvironment: Record<string, string>;
  /**
   * How many times faster than real time the clocks and timers of a program run, if it starts now. Servers are not
   * affected.
   */
  programSpeed = 1;
  private readonly file: string;
  /** The offset is in whole seconds, because libfaketime reads a fraction by the locale of the program. */
  private offsetS = 0;

  /** @param library from `prepareFaketime`. The clock keeps its offset in the same folder */
  constructor(library: string) {
    this.library = library;
    this.file = join(dirname(library), CLOCK_FILE);
    this.serverEnvironment = followClockFile(library, this.file);
    this.advance(0);
  }

  get isMoved(): boolean {
    return this.offsetS !== 0;
  }

  /** Sets the clock to this time or up to a second later. Set it back only if no stored data is newer. */
  set(timeMs: number): void {
    this.offsetS = Math.ceil((timeMs - Date.now()) / 1000);
    this.advance(0);
  }

  nowMs(): number {
    return Date.now() + this.offsetS * 1000;
  }

  /** Moves the clock forward by the whole seconds of this time, and returns them in ms.  */
  advance(ms: number): number {
    const stepS = Math.max(0, Math.floor(ms / 1000));
    this.offsetS += stepS;
    publish(this.file, `${formatOffset(this.offsetS)}\n`);
    return stepS * 1000;
  }

  /** The environment in which a Redis server follows this clock. @throws Error with the reason if it cannot */
  async makeRedisEnvironment(redis: RedisInstallation): Promise<Record<string, string>> {
    const preload = await preloadInRedis(redis);
    return followClockFile(await preload(this.library), this.file);
  }

  /** The environment of a program that starts now. @param behindS by how much its clock is wrong */
  applyTo(env: Environment, behindS = 0): Environment {
    if (this.programSpeed !== 1)
      return {
        ...env,
        ...WALL_CLOCK_ONLY,
        // Timers follow the monotonic clock.
        FAKETIME_DONT_FAKE_MONOTONIC: "0",
        LD_PRELOAD: preloadInProgram(join(dirname(this.library), FAST_LIBRARY), env.LD_PRELOAD),
        FAKETIME: `${formatOffset(this.offsetS - behindS)} x${this.programSpeed}`,
      };
    if (this.offsetS === behindS) return env;
    return {
      ...env,
      ...WALL_CLOCK_ONLY,
      LD_PRELOAD: preloadInProgram(this.library, env.LD_PRELOAD),
      FAKETIME: formatOffset(this.offsetS - behindS),
    };
  }
}

const formatOffset = (seconds: number): string => `${seconds < 0 ? "" : "+"}${seconds}`;

/** Writes a file for all users, none of whom ever sees half of it. */
function publish(file: string, content: string): void {
  writeFileSync(`${file}.new`, content);
  chmodSync(`${file}.new`, 0o644);
  renameSync(`${file}.new`, file);
}
