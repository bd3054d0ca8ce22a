import type { ProcessExit } from "../../contracts/simulation.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import type { ClockChange } from "../../faults/fault.ts";
import type { Trouble } from "../redis/commands/server.ts";
import type { RedisLayout } from "./redis-layout.ts";

export interface Launch {
  name: string;
  file: string;
  args: readonly string[];
  /** The files of `--require` and `--import`. */
  preloads?: readonly string[] | undefined;
  /** Its working folder, if that is not the one of the run. */
  cwd?: string | undefined;
  env: Readonly<Record<string, string | undefined>>;
  /** Decides its random numbers. */
  seed: number;
}

export interface ProcessEvents {
  printed(text: string): void;
  sent(data: unknown): void;
  /** Without `accept`, it has stopped listening. */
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
  /** It changes with each statement. */
  step: number;
  /** Its last statement. */
  sql: string;
  /** True: it is idle, and its transaction is open. */
  isInTransaction: boolean;
  /** The statement after which it had an advisory lock outside a transaction, as it still does. */
  advisoryLockSql: string | undefined;
}

/** The first statement of each kind that went to the wrong session. */
export interface StrayStatements {
  /** An unlock of an advisory lock that failed while another session of its process had one. */
  unlock?: { process: string; sql: string };
  /** A BEGIN within a transaction. */
  begin?: { process: string; sql: string };
}

export interface StagedPostgres {
  /**
   * @param process the name of the client's process
   * @param from its number. 0: the simulation itself
   */
  accept(client: ByteConnection, process: string, from: number): ByteConnection;
  /** Ends the connections of these processes as a fast shutdown does. Their transactions roll back. */
  shutDown(isHit: (process: string) => boolean): void;
  /** Only virtual time has these two. */
  listSessions?(): SessionState[];
  findStrays?(): StrayStatements;
}

/** Where a simulation takes place: in virtual time, or on real processes and a real Redis. Everything in this folder works on both. */
export interface SimulationStage {
  /** The user's environment, without the addresses of the simulated servers. */
  readonly inherited: NodeJS.ProcessEnv;
  /** Each `server` below is an index into its servers. */
  readonly layout: RedisLayout;
  /** Undefined: the simulation has none. */
  readonly postgres?: StagedPostgres | undefined;
  nowMs(): number;
  /** Runs a function later, outside all processes. Returns a function that cancels it. */
  after(ms: number, act: () => void): () => void;
  /** Runs a function as code of the simulation's own file, in a turn of its own. */
  inTest(ms: number, act: () => void): void;
  start(launch: Launch, events: ProcessEvents): StagedProcess;
  /** @param from the number of the process. 0: the simulation itself */
  dialRedis(client: ByteConnection, from: number, server: number): ByteConnection;
  /** The keys of the first server. Only virtual time can read them without a command. */
  listKeys?(): StoredKey[];
  /** How many events the processes have had. Only virtual time has it. */
  countEvents?(): number;
  /** Drops this run, and plays its schedule from the start. Only virtual time can. */
  beginAgain?(): void;
  /** Makes a server a replica for the connections that are open now. Only a model can. */
  demote?(server: number): void;
  flushScripts(server: number): Promise<void>;
  /** Makes a server refuse commands, for about this long. Returns the function that ends it. */
  trouble(server: number, trouble: Trouble, ms: number): Promise<() => unknown>;
  /** Makes a replica fall behind. Returns the function that lets it catch up. */
  lag(server: number): Promise<() => unknown>;
  /** Copies all keys. Returns a function that brings them back. */
  snapshot(server: number): Promise<() => Promise<void>>;
  /** Injects faults that are written in the fault language. Returns a function that heals them. */
  inject(faults: string, workers: readonly InjectedWorker[]): Promise<() => Promise<void>>;
}

/** What a fault of the fault language can do to a process. */
export interface InjectedWorker {
  pause(): () => void;
  kill(): void;
  terminate(graceMs: number): void;
  changeClock(change: ClockChange): void;
}
