// What a server fault can do to the model of Redis. The simulation implements these interfaces, so that a fault's entry
// describes its simulated form, and real runs still never load the simulation.

import type { PlannedFault } from "../contracts/fault.ts";

/** Ends a lasting fault. */
export type Heal = () => void;

/** What a fault needs to know about a command in order to refuse it. */
export interface RefusableCommand {
  isWrite: boolean;
  /** True if a server that is out of memory refuses it. That includes every command that is queued after MULTI. */
  needsMemory: boolean;
}

/** One simulated Redis server in virtual time. */
export interface VirtualServer {
  /** The time on the server's own clock. */
  wallMs(): number;
  changeClock(clock: { offsetMs: number; speed: number }): void;
  /** Calls `act` after `ms`, even if the server is paused or dead by then. */
  after(ms: number, act: () => void): void;
  /** Pauses the server's process, like SIGSTOP. */
  pause(): void;
  resume(): void;
  kill(): void;
  /**
   * Starts the server again, after killing it if it still runs. Its connections and scripts are lost.
   * @param keys `"all"`, `"none"`, or those that it had at a time on its own clock
   */
  restart(keys: "all" | "none" | { ofMs: number }): void;
  /** Deletes all keys, like FLUSHALL. */
  flush(): void;
  /** Deletes the keys that have a TTL. */
  evict(): void;
  /** Answers LOADING, as while a server reads its keys from disk. */
  beginLoading(): Heal;
  /** Answers each command with the error that `errorFor` returns. If it returns undefined, the command runs. */
  refuseCommands(errorFor: (command: RefusableCommand) => string | undefined): Heal;
  /** Answers new connections with "max number of clients reached". */
  refuseClients(): Heal;
}

/** Injects a fault into one server in virtual time. A lasting fault returns the function that heals it. */
export type VirtualInjection = (server: VirtualServer, fault: PlannedFault) => Heal | undefined;

/** The model of Redis that `testRedis()` serves on a real port, with the real clock. */
export interface ServedServer {
  /** Closes the connections and the port, as if the server were killed. */
  stop(): Promise<void>;
  start(options: { keepData: boolean }): Promise<void>;
}
