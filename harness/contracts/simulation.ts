import type { CommandFaultName } from "./search-faults.ts";

/** A length of time: `"250ms"`, `"30s"`, `"7d"`, or a number of ms. */
export type SimDuration = string | number;

/** What a simulation controls. Its own code and connections are outside the faults of the search. */
export interface Sim {
  /** The simulated Redis. Every address that the option `redis` does not declare reaches it, too, also with TLS. */
  readonly redis: { readonly url: string; readonly host: string; readonly port: number };
  /** The lines that the processes have printed. */
  readonly output: readonly OutputLine[];
  /** What the processes have passed to `process.send`. */
  // biome-ignore lint/suspicious/noExplicitAny: as `JSON.parse` gives it
  readonly messages: readonly ProcessMessage<any>[];
  /** The ends of processes. */
  readonly exits: readonly ProcessExit[];
  /** The time since the start of the simulation. */
  readonly nowMs: number;

  /** Starts a file as processes. The path is relative to the simulation. */
  spawn(file: string | URL, options?: SpawnOptions): ProcessGroup;
  /**
   * Answers the HTTP and HTTPS requests that processes send to this host. If the handler throws, the connection breaks.
   */
  service(host: string, handler: (request: Request) => Response | Promise<Response>): void;

  /**
   * A property that is checked after every event from now on. It is violated if the function throws or returns false.
   */
  always(name: string, check: () => unknown): void;
  /**
   * A situation that some schedule must reach, or the run is UNKNOWN. It is reached when the function returns a truthy
   * value.
   */
  sometimes(name: string, isReached: () => unknown): void;

  /** Lets this time pass, or runs the function. The faults of the search strike only here. */
  run(during: SimDuration | (() => Promise<unknown>)): Promise<void>;
  /** Heals all faults, and lets this time pass without new ones. */
  settle(duration?: SimDuration): Promise<void>;
  /** Lets this time pass. */
  sleep(duration: SimDuration): Promise<void>;
  /** Injects faults in the language of `--faults`: `worker-stop(target=worker:1, for=5s)`. Times count from now. */
  inject(faults: string): Promise<void>;
}

export interface SpawnOptions {
  /** Default: 1. */
  count?: number | undefined;
  /** Added to the environment, which also has `REDIS_URL`, `REDIS_HOST`, `REDIS_PORT`, `PORT` and `HOSTNAME`. */
  env?: Readonly<Record<string, string | undefined>> | undefined;
  args?: readonly string[] | undefined;
  /** The processes are called `NAME-1`, `NAME-2`, ... Default: the name of the file. */
  name?: string | undefined;
  /** False: a process that crashes or is killed stays down. By default it starts again after 500 ms. */
  restart?: boolean | undefined;
}

export interface ProcessGroup {
  readonly processes: readonly SimProcess[];
  /**
   * Sends an HTTP request to the processes in turn, as a load balancer does. It waits until one of them listens, and up
   * to 1 s more if the one whose turn it is still starts.
   */
  fetch(path: string, init?: RequestInit): Promise<Response>;
}

export interface SimProcess {
  /** Also its host name: `worker-1`. */
  readonly name: string;
  /** Its name in the fault language: `worker:3` is the third process of the simulation. */
  readonly target: string;
  /** Sends an HTTP request. It waits until the process listens. */
  fetch(path: string, init?: RequestInit): Promise<Response>;
  /** The process gets the data in `process.on("message")`. */
  send(data: unknown): void;
  /** Default: SIGTERM. */
  kill(signal?: NodeJS.Signals): void;
}

export interface OutputLine {
  process: string;
  text: string;
  atMs: number;
}

export interface ProcessMessage<Data = unknown> {
  process: string;
  data: Data;
  atMs: number;
}

export interface ProcessExit {
  process: string;
  atMs: number;
  code?: number | undefined;
  signal?: string | undefined;
  /** The message of the error that nobody caught. */
  error?: string | undefined;
}

/** An address of Redis that a program uses. Without `replicaOf` and `sameAs`, it is a server of its own. */
export interface RedisDeclaration {
  /** `host:port`, a host alone for port 6379, or a URL. */
  address: string;
  /** The address of its primary. */
  replicaOf?: string | undefined;
  /** Another address of the same server. */
  sameAs?: string | undefined;
}

/**
 * What makes the tables: a function, SQL files or folders of them, or a command such as `npx prisma migrate deploy`.
 * True: an empty database. It runs once, and what it leaves is the start of each schedule.
 */
export type PostgresOption =
  true | (() => unknown) | string | URL | readonly (string | URL | { command: string })[] | { command: string };

export interface SimulationOptions {
  /** Gives the simulation a private PostgreSQL, at `DATABASE_URL` and at any other address. */
  postgres?: PostgresOption | undefined;
  /** Further servers and replicas, beside that of `sim.redis`. */
  redis?: readonly RedisDeclaration[] | undefined;
  /**
   * The wall clock at the start: `"2026-03-29T00:59:00Z"`. Default: 2026-01-01 at 00:00 UTC, and the search also tries
   * moments before midnight.
   */
  start?: string | Date | undefined;
  /** The faults that the search tries. Default: all. */
  faults?: readonly CommandFaultName[] | "none" | undefined;
  /** How many schedules the search runs. 1: one plain run. Default: as many as fit into `--time`. */
  schedules?: number | undefined;
}

export interface SimulationDefinition extends SimulationOptions {
  simulate(sim: Sim): unknown;
}

/**
 * The default export of a file for `harness explore FILE`. The file is evaluated anew for each schedule.
 * @example
 * export default defineSimulation(async (sim) => {
 *   const api = sim.spawn("./api.ts", { count: 2 });
 *   await sim.settle("30s");
 *   assert.equal((await api.fetch("/")).status, 200);
 * });
 */
export function defineSimulation(
  simulate: SimulationDefinition["simulate"],
  options: SimulationOptions = {},
): SimulationDefinition {
  return { ...options, simulate };
}
