import type { ProcessExit } from "../../contracts/simulation.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import type { ClockChange } from "../../faults/fault.ts";
import type { RedisErrorState } from "../redis/commands/server.ts";
import type { RedisLayout } from "./redis-layout.ts";

export interface Launch {
  name: string;
  file: string;
  args: readonly string[];
  /** The files to run before the program, as with Node's `--require` and `--import`. */
  preloads?: readonly string[] | undefined;
  /** The process's working directory. Defaults to that of the run. */
  cwd?: string | undefined;
  env: Readonly<Record<string, string | undefined>>;
  /** Seeds the process's random numbers. */
  seed: number;
}

export interface ProcessEvents {
  printed(text: string): void;
  sent(data: unknown): void;
  /** Reports that the process listens on a port, or, without `accept`, that it has closed the port. */
  listens(port: number, accept?: ConnectionAcceptor): void;
  ended(how: Omit<ProcessExit, "process" | "atMs">, error?: unknown, isRejection?: boolean): void;
}

export interface StagedProcess {
  signal(signal: NodeJS.Signals): void;
  send(data: unknown): void;
  changeClock(change: ClockChange): void;
}

export interface StoredKey {
  key: string;
  expires: boolean;
}

/** An open session of PostgreSQL. */
export interface SessionState {
  process: string;
  pid: number;
  /** A counter that changes with each statement, and so shows whether the session has made progress. */
  step: number;
  /** The session's most recent statement. */
  sql: string;
  /** Whether the session is idle in an open transaction. */
  isInTransaction: boolean;
  /** The statement that acquired a session-level advisory lock that is still held, if any. */
  advisoryLockSql: string | undefined;
}

/** Statements that were sent on the wrong pooled connection. Only the first of each kind is kept. */
export interface StrayStatements {
  /** An advisory unlock that failed while another connection of the same process held an advisory lock. */
  unlock?: { process: string; sql: string };
  /** A BEGIN within a transaction. */
  begin?: { process: string; sql: string };
}

export interface StagedPostgres {
  /**
   * Accepts a client connection, and returns its server side.
   * @param process the client process's name
   * @param from that process's number, or 0 for the test code
   */
  accept(client: ByteConnection, process: string, from: number): ByteConnection;
  /** Ends the connections of these processes as a fast shutdown does. Their transactions roll back. */
  shutDown(isHit: (process: string) => boolean): void;
  /** `listSessions` and `findStrays` are available only in virtual time. */
  listSessions?(): SessionState[];
  findStrays?(): StrayStatements;
}

/**
 * The environment in which a simulation runs: either virtual time, or real processes with a real Redis. Faults and
 * properties use only this interface, so they work in both.
 */
export interface SimulationStage {
  /** The user's environment, without the addresses of the simulated servers. */
  readonly inherited: NodeJS.ProcessEnv;
  /** The Redis topology. The methods' `server` parameters are indexes into `layout.servers`. */
  readonly layout: RedisLayout;
  /** The PostgreSQL server, if the simulation uses one. */
  readonly postgres?: StagedPostgres | undefined;
  nowMs(): number;
  /** Runs a function later, outside all processes. Returns a function that cancels it. */
  after(ms: number, act: () => void): () => void;
  /** Runs `act` after `ms` in the context of the user's test code, in a separate event loop turn. */
  inTest(ms: number, act: () => void): void;
  start(launch: Launch, events: ProcessEvents): StagedProcess;
  /**
   * Connects a client to a Redis server.
   * @param from the client process's number, or 0 for the test code
   */
  dialRedis(client: ByteConnection, from: number, server: number): ByteConnection;
  /** The keys of the first server. Only virtual time can read them without a command. */
  listKeys?(): StoredKey[];
  /** Returns the number of events that the simulated processes have run. Available only in virtual time. */
  countEvents?(): number;
  /** Discards this run, and restarts its schedule. Available only in virtual time. */
  beginAgain?(): void;
  /**
   * Makes a server act as a read-only replica for its existing connections. Available only with the simulated Redis.
   */
  demote?(server: number): void;
  flushScripts(server: number): Promise<void>;
  /**
   * Puts a Redis server into an error state, such as out of memory, for about `ms`. Resolves with a function that ends
   * the state.
   */
  trouble(server: number, trouble: RedisErrorState, ms: number): Promise<() => unknown>;
  /** Makes a replica fall behind. Returns the function that lets it catch up. */
  lag(server: number): Promise<() => unknown>;
  /** Snapshots all keys of a Redis server. Resolves with a function that restores them. */
  snapshot(server: number): Promise<() => Promise<void>>;
  /** Injects faults that are written in the fault language. Returns a function that heals them. */
  inject(faults: string, workers: readonly InjectedWorker[]): Promise<() => Promise<void>>;
}

/** The process controls that worker faults from `sim.inject` use. */
export interface InjectedWorker {
  pause(): () => void;
  kill(): void;
  terminate(graceMs: number): void;
  changeClock(change: ClockChange): void;
}
