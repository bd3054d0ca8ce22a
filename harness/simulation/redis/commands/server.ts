import { type Reply, Verbatim } from "../../../redis/resp.ts";
import type { Client } from "../client.ts";
import type { Keyspace } from "../keyspace.ts";
import type { Library } from "../lua.ts";
import { type Call, fail, parseInteger, type Wait } from "./command.ts";

export { NotSimulatedError } from "../gaps.ts";

export interface ScriptRun {
  /** The pseudo-client that issues the script's commands, with its own selected database. */
  client: Client;
  /** The name of the client that invoked the script. */
  sender: string;
  isReadOnly: boolean;
  /**
   * Set once the script has been allowed to write. Its later writes are then never refused, so that it stays atomic.
   */
  isAdmitted: boolean;
}

/** The counters of INFO. */
export class Statistics {
  changes = 0;
  expiredKeys = 0;
  evictedKeys = 0;
  /** Error counts by error prefix, such as `WRONGTYPE`. */
  readonly errors = new Map<string, number>();
  readonly commands = new Map<string, { calls: number; rejected: number; failed: number }>();
}

/** An error state in which a server refuses commands. Each is named after the fault that causes it. */
export type RedisErrorState = "redis-oom" | "redis-loading" | "redis-read-only";

/** The only user of a server that asks for a password. */
export interface Login {
  username: string;
  password: string;
}

/** The parts of the simulated Redis server that command implementations can access. */
export interface Server extends Readonly<Call["server"]> {
  readonly databases: readonly Keyspace[];
  readonly clients: ReadonlySet<Client>;
  /** The required credentials, or undefined if clients need not authenticate. */
  readonly login: Login | undefined;
  readonly takesAnyLogin: boolean;
  /** The source of each cached Lua script, by SHA-1. */
  readonly scripts: Map<string, string>;
  /** The loaded function libraries, by name. Change them only through `setLibraries`. */
  libraries: ReadonlyMap<string, Library>;
  statistics: Statistics;
  /** The primary's address, as set by REPLICAOF. Undefined if this server is a primary. */
  primary: readonly [host: string, port: number] | undefined;
  /** Whether an injected error state, such as out of memory, applies to the current command's client. */
  hasTrouble(trouble: RedisErrorState): boolean;
  /** The server's time in ms, including the fraction. */
  exactNowMs(): number;
  setLibraries(libraries: Server["libraries"]): void;
  configure(name: string, value: string): void;
  follow(primary: Server["primary"]): void;
  commandNames(): string[];
  /** Returns the error, such as OOM or READONLY, with which the server would currently reject a command, if any. */
  refusalOf(command: string): string | undefined;
  /** Returns the error with which the server would currently reject a command queued by MULTI, if any. */
  refusalOfQueued(args: readonly string[]): string | undefined;
  close(client: Client): void;
  /** Ends the wait of a blocked client. */
  unblock(client: Client, reply: Reply): void;
  /** Implements CLIENT PAUSE: delays all commands, or only writes, for `ms`. 0 ends the current pause. */
  pause(ms: number, onlyWrites: boolean): void;
  /** Runs a queued command. */
  execute(client: Client, args: readonly string[]): Reply | Wait | undefined;
  callFromScript(run: ScriptRun, words: string[]): Reply;
}

export interface ServerCall extends Call {
  client: Client;
  server: Server;
}

/** A command that concerns the connection or the server, and not only the keys of one database. */
export interface ServerCommand {
  arity: number;
  /** Executes the command. Returns undefined if the command has already sent its replies. */
  run(call: ServerCall): Reply | Wait | undefined;
}

export const DATABASES = 16;
export const VERSION = "7.0.15";

export function parseDatabase(text: string | undefined, error?: string): number {
  const db = parseInteger(text, error);
  if (db !== (db | 0)) fail(error ?? "value is out of range, value must between -2147483648 and 2147483647");
  return db >= 0 && db < DATABASES ? db : fail("DB index is out of range");
}

/** The reply of INFO, from the lines of each section. */
export function formatInfo(sections: readonly (readonly [title: string, lines: readonly string[]])[]): Verbatim {
  let text = "";
  for (const [title, lines] of sections) {
    text += `${text && "\r\n"}# ${title}\r\n`;
    for (const line of lines) text += `${line}\r\n`;
  }
  return new Verbatim(text);
}

export const SERVER_INFO = [`redis_version:${VERSION}`, "redis_mode:standalone", "os:simulated"];

export const describeLoading = (server: Server): string[] =>
  server.hasTrouble("redis-loading") ? ["loading:1", "loading_eta_seconds:1"] : ["loading:0"];

export const describeMaxmemory = (server: Server): string[] => [
  `maxmemory:${server.setting("maxmemory")}`,
  `maxmemory_policy:${server.setting("maxmemory-policy")}`,
];

/** Builds a minimal INFO reply with the replication role and replica count that the caller supplies. */
export const infoOf = (server: Server, role: "master" | "slave", replicas: number) =>
  formatInfo([
    ["Server", SERVER_INFO],
    ["Memory", describeMaxmemory(server)],
    ["Persistence", describeLoading(server)],
    ["Replication", [`role:${role}`, `connected_slaves:${replicas}`]],
  ]);
