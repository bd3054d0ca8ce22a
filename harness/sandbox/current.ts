// What a process knows about the sandbox that it runs in.
import { writeFileSync } from "node:fs";
import { join } from "node:path";

export interface SandboxSettings {
  /** The run's temporary folder. The sandbox keeps its own files there, under the names in `SANDBOX_FILES`. */
  folder: string;
  /** The process that the user started, which stays outside. */
  ownerPid: number;
  /**
   * `private`: a network namespace. `guarded`: the guard refuses what the run does not serve. `host`: `--network host`.
   */
  network: "private" | "guarded" | "host";
  /** `layered`: writes go to overlays that are thrown away. `guarded`: the guard refuses them. */
  files: "layered" | "guarded";
  /** Why this sandbox has no namespaces, with the remedy. Undefined if it has them. */
  whyGuarded: string | undefined;
  /** The endpoints (`host:port`) and socket paths that the user named. */
  allowed: readonly string[];
  /** The ports on which the machine had a server when a private network was made. */
  outsidePorts: readonly number[];
  /** The real paths that may be changed. */
  writable: readonly string[];
  /** The real paths that must not be changed, even inside a writable folder. */
  protected: readonly string[];
  /** The entries of the results folder that were there before this run. They are read-only. */
  frozen: readonly string[];
  /** The password for a Redis that the user's programs use, if other local users can reach it. */
  redisPassword: string;
  /** The folder of Holdfast's own code, whose calls the guard trusts. */
  distFolder: string;
}

/** The processes share their state through files, because those work synchronously, even just before a crash. */
export const SANDBOX_FILES = {
  guard: ".guard.cjs",
  settings: ".settings.json",
  /** A folder with one file for each port that the run has bound. The file holds the address. */
  ports: ".ports",
  /** A folder with one file for each `host:port` at which the run has a server that it did not bind itself. */
  servers: ".servers",
  /** A folder with one file for each process of the run, if there are no namespaces. */
  processes: ".processes",
  /** The user's own Redis and PostgreSQL, as `ProtectedServers`. */
  protectedServers: ".protected.json",
  /** Exists once the guard must log the user's clients in with `redisPassword`. */
  redisLogin: ".redis-login",
  /** One `Refusal` on each line. */
  refusals: ".refusals",
  layers: ".layers",
} as const;

/** The text of a port's file if the run listens there only to record refused clients. */
export const REFUSED_PORT = "refused";

/** The global property in which the guard, which every Node process of a sandbox preloads, leaves the settings. */
export const SETTINGS_PROPERTY = Symbol.for("holdfast.sandbox");

/** The sandbox of this process. Undefined outside. */
export const currentSandbox = (): SandboxSettings | undefined => Reflect.get(globalThis, SETTINGS_PROPERTY);

/** The id of the process that the user started. */
export const commandPid = (): number => currentSandbox()?.ownerPid ?? process.pid;

/** Whether this process has a network of its own. There, every port is free, and only the run can reach it. */
export const isInPrivateNetwork = (): boolean => currentSandbox()?.network === "private";

/** Whether the user's code is kept from every server that the user did not name. */
export const isNetworkIsolated = (): boolean => (currentSandbox()?.network ?? "host") !== "host";

/**
 * Tells the guard about a server of the run that no Node process has bound.
 * @param endpoint `host:port`, or a socket's path
 */
export function allowRunServer(endpoint: string): void {
  const folder = currentSandbox()?.folder;
  if (folder) writeFileSync(join(folder, SANDBOX_FILES.servers, encodeURIComponent(endpoint)), "");
}

/**
 * The password for a Redis that the user's programs use. From then on, the guard logs their clients in. Undefined in a
 * private network, which needs none, and on the machine's network, where programs may run without the guard.
 */
export function requireRedisLogin(): string | undefined {
  const settings = currentSandbox();
  if (settings?.network !== "guarded") return undefined;
  writeFileSync(join(settings.folder, SANDBOX_FILES.redisLogin), "");
  return settings.redisPassword;
}

/** The work that needs the machine's network or the user's trust, and is therefore done outside. */
export type OutsideTask =
  | "findRedis"
  | "findPostgres"
  | "findFaketime"
  | "installPackage"
  | "loadReporters"
  | "notifyRunBegin"
  | "runReporters";

export type OutsideCall = <Value>(task: OutsideTask, ...args: unknown[]) => Promise<Value>;

/** `call` asks the process outside to do a task. It is set only in the first process of a sandbox. */
export const outside: { call?: OutsideCall } = {};
