import { type Reply, Verbatim } from "../../../redis/resp.ts";
import type { Client } from "../client.ts";
import type { Keyspace } from "../keyspace.ts";
import type { Library } from "../lua.ts";
import { type Call, fail, parseInteger, type Wait } from "./command.ts";

export { NotSimulatedError } from "../gaps.ts";

export interface ScriptRun {
  /** Stands for the script: it has a database of its own. */
  client: Client;
  /** The name of the client that runs it. */
  sender: string;
  isReadOnly: boolean;
  /** True: Redis has decided that the script may write, and refuses nothing any more. */
  isAdmitted: boolean;
}

/** The counters of INFO. */
export class Statistics {
  changes = 0;
  expiredKeys = 0;
  evictedKeys = 0;
  /** By the first word of the error. */
  readonly errors = new Map<string, number>();
  readonly commands = new Map<string, { calls: number; rejected: number; failed: number }>();
}

/** A state in which a server refuses commands, by the name of its fault. */
export type Trouble = "redis-oom" | "redis-loading" | "redis-read-only";

/** The only user of a server that asks for a password. */
export interface Login {
  username: string;
  password: string;
}

/** What a `ServerCommand` can use of the model. */
export interface Server extends Readonly<Call["server"]> {
  readonly databases: readonly Keyspace[];
  readonly clients: ReadonlySet<Client>;
  /** Undefined: clients need not log in. */
  readonly login: Login | undefined;
  readonly takesAnyLogin: boolean;
  /** By their SHA-1. */
  readonly scripts: Map<string, string>;
  /** By their names. Only `setLibraries` changes it. */
  libraries: ReadonlyMap<string, Library>;
  statistics: Statistics;
  /** The address that REPLICAOF has named. Undefined: this is a primary. */
  primary: readonly [host: string, port: number] | undefined;
  /** Whether the client whose command runs now finds the server in this state. */
  hasTrouble(trouble: Trouble): boolean;
  /** The clock with its fraction of a millisecond. */
  exactNowMs(): number;
  setLibraries(libraries: Server["libraries"]): void;
  configure(name: string, value: string): void;
  follow(primary: Server["primary"]): void;
  commandNames(): string[];
  /** The error with which a command is refused now. */
  refusalOf(command: string): string | undefined;
  /** The error with which a queued command is refused now. */
  refusalOfQueued(args: readonly string[]): string | undefined;
  close(client: Client): void;
  /** Ends the wait of a blocked client. */
  unblock(client: Client, reply: Reply): void;
  /** Holds back commands for a while. 0 ms ends a pause. */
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
  /** Undefined: the command has sent its replies itself. */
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

/** A short INFO, for a server whose role is decided outside the model. */
export const infoOf = (server: Server, role: "master" | "slave", replicas: number) =>
  formatInfo([
    ["Server", SERVER_INFO],
    ["Memory", describeMaxmemory(server)],
    ["Persistence", describeLoading(server)],
    ["Replication", [`role:${role}`, `connected_slaves:${replicas}`]],
  ]);
