import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { basename, delimiter, dirname, join } from "node:path";
import { type CommandOptions, type ProcessResult, runCommand } from "../core/run-command.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { tryOr } from "../core/try-or.ts";

const DEFAULT_TIMEOUT_MS = 30_000;

/** The system calls and facts needed to find a Redis installation. Tests substitute a fake. */
export interface FindSystem {
  platform: NodeJS.Platform;
  /** The CPU architecture, as in `process.arch`. */
  architecture: string;
  env: NodeJS.ProcessEnv;
  /** The current user's id. Undefined on platforms without one. */
  uid: number | undefined;
  gid: number | undefined;
  run(
    file: string,
    args: readonly string[],
    options?: Pick<CommandOptions, "env" | "cwd" | "timeoutMs">,
  ): Promise<ProcessResult>;
  isExecutable(path: string): boolean;
  isFolder(path: string): boolean;
  /** The text of /etc/os-release, empty where there is none. */
  osRelease(): string;
}

/** Returns the real `FindSystem`. The supervisor ends its child processes if Holdfast is killed. */
export function thisMachine(supervisor?: Supervisor): FindSystem {
  return {
    platform: process.platform,
    architecture: process.arch,
    env: process.env,
    uid: process.getuid?.(),
    gid: process.getgid?.(),
    run: (file, args, { timeoutMs = DEFAULT_TIMEOUT_MS, ...options } = {}) =>
      runCommand(file, args, { ...options, timeoutMs, supervisor }),
    isExecutable,
    isFolder: (path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false,
    osRelease: () => readIfThere("/etc/os-release"),
  };
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function readIfThere(path: string): string {
  return tryOr(() => readFileSync(path, "utf8"), "");
}

/** Names of the server's binary, in the order of preference. */
export const SERVER_NAMES = ["redis-server", "valkey-server"] as const;

/** Reads a server binary's version. If it is not a Redis server, returns the reason as a string. */
export async function inspectServer(
  system: FindSystem,
  server: string,
  how: InstallationSource,
  env: Readonly<Record<string, string>> = {},
): Promise<RedisInstallation | string> {
  const { exitCode, stdout, stderr } = await system.run(server, ["--version"], { env: { ...system.env, ...env } });
  const found = parseVersionOutput(stdout);
  if (!found) {
    const said = (stderr || stdout).trim().split("\n")[0];
    return `${server} --version did not print a Redis version (exit code ${exitCode}${said ? `: ${said}` : ""})`;
  }
  return {
    how,
    ...found,
    server,
    cli: sibling(system, server, "cli"),
    benchmark: sibling(system, server, "benchmark"),
    env,
  };
}

/** The full path of a program on PATH. */
export function onPath(system: FindSystem, name: string): string | undefined {
  return (system.env.PATH ?? "")
    .split(delimiter)
    .filter((folder) => folder !== "")
    .map((folder) => join(folder, name))
    .find((path) => system.isExecutable(path));
}

/** Finds a tool such as redis-cli: beside the server's binary, or else on PATH. */
function sibling(system: FindSystem, server: string, program: string): string | undefined {
  const family = basename(server).startsWith("valkey") ? "valkey" : "redis";
  const beside = join(dirname(server), `${family}-${program}`);
  if (system.isExecutable(beside)) return beside;
  return onPath(system, `redis-${program}`) ?? onPath(system, `valkey-${program}`);
}

export const OLDEST_VERSION = "6.2.0";

interface ServerVersion {
  flavour: "redis" | "valkey";
  /** The server's version, such as `7.0.15`. */
  version: string;
}

/** Reads the output of `redis-server --version`: `Redis server v=7.0.15 sha=...`; undefined if it is something else. */
export function parseVersionOutput(output: string): ServerVersion | undefined {
  // Valkey 7.2 prints no product name: `Server v=7.2.8`.
  const [, name = "valkey", version] = /^\s*(?:(\w+) server|Server) v=(\d+\.\d+\.\d+)/m.exec(output) ?? [];
  if (!version) return undefined;
  return { flavour: name.toLowerCase() === "valkey" ? "valkey" : "redis", version };
}

/** Reads the server's version from the version of a Debian package: `5:7.0.15-1~deb12u7` gives `7.0.15`. */
export function versionOfPackage(packageVersion: string): string | undefined {
  return /^(?:\d+:)?(\d+\.\d+(?:\.\d+)?)/.exec(packageVersion)?.[1];
}

/** Whether `version` is at least `least`. Both have the form `7.0.15`, and missing parts count as 0. */
export function isVersionAtLeast(version: string, least: string): boolean {
  const [a, b] = [parts(version), parts(least)];
  for (let index = 0; index < 3; index++) {
    const difference = (a[index] ?? 0) - (b[index] ?? 0);
    if (difference !== 0) return difference > 0;
  }
  return true;
}

export function isAccepted(version: string): boolean {
  return isVersionAtLeast(version, OLDEST_VERSION);
}

function parts(version: string): number[] {
  return version.split(".").map((part) => Number.parseInt(part, 10) || 0);
}

/** Where a server's binary was found, as recorded in the result. */
export type InstallationSource =
  "flag" | "environment" | "path" | "private copy" | "private copy made now" | "container";

/** A container engine, and the image whose programs it runs. */
export interface RedisContainer {
  /** Path of `docker` or `podman`. */
  engine: string;
  image: string;
  /**
   * `host` shares this machine's loopback; `published` (where the engine runs in a virtual machine) publishes each
   * port.
   */
  network: "host" | "published";
}

/** A usable Redis or Valkey installation on this machine. */
export interface RedisInstallation {
  how: InstallationSource;
  /** The server's version, such as `7.0.15`. */
  version: string;
  flavour: "redis" | "valkey";
  /** The path of the server's binary, which also runs sentinels. */
  server: string;
  /** Path of redis-cli, if there is one. */
  cli: string | undefined;
  /** Path of redis-benchmark, if there is one. */
  benchmark: string | undefined;
  /** Additional environment variables that the binaries need, such as a downloaded copy's LD_LIBRARY_PATH. */
  env: Readonly<Record<string, string>>;
  /** Set if the binaries are wrapper scripts that start a container. */
  container?: RedisContainer;
}
