import { join } from "node:path";
import { messageOf, UnavailableError, UsageError } from "../core/errors.ts";
import { cacheFolder } from "../core/folders.ts";
import { requirePosixSignals } from "../core/platform.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { isInPrivateNetwork, outside } from "../sandbox/current.ts";
import { findContainer } from "./container.ts";
import {
  type FindSystem,
  inspectServer,
  isAccepted,
  OLDEST_VERSION,
  onPath,
  type RedisInstallation,
  SERVER_NAMES,
  thisMachine,
} from "./find-system.ts";
import { REDIS_PACKAGES } from "./packages.ts";
import { findPrivateCopy, hasApt, makePrivateCopy, type PrivateCopyOptions } from "./private-copy.ts";

export interface FindRedisOptions {
  /** The value of `--redis-bin`: a server's binary, or its folder. Default: HARNESS_REDIS_BIN. */
  redisBin?: string | undefined;
  /** The name of the `redisBin` option in error messages. Default: `--redis-bin`. */
  optionName?: string;
  /** `docker` runs Redis in containers, even if it is installed. */
  runtime?: "process" | "docker" | undefined;
  /** Receives progress messages during slow steps, such as a download. */
  onProgress?: ((line: string) => void) | undefined;
  /** Ends a download if the harness is killed. */
  supervisor?: Supervisor | undefined;
  system?: FindSystem;
  cache?: string;
}

/**
 * Finds a Redis to run. It tries the user's binary, `redis-server` or `valkey-server` on PATH, a cached download, a new
 * download on Debian and Ubuntu, and finally a container engine.
 *
 * @throws UsageError if the user's binary is not a Redis server
 * @throws UnavailableError with advice if no Redis is found, or if the user's binary is too old
 */
export async function findRedis(options: FindRedisOptions = {}): Promise<RedisInstallation> {
  requirePosixSignals();
  const { onProgress, supervisor, system = thisMachine(supervisor) } = options;
  if (options.runtime === "docker") return await findEngine(options, system);
  const tried: string[] = [];
  const installed = await findInstalledRedis(options, tried);
  if (installed) return installed;
  if (outside.call) {
    const found = await outside.call<RedisInstallation>("findRedis");
    if (!found.container || !isInPrivateNetwork()) return found;
    throw new UnavailableError(
      "No Redis is installed, and a private network cannot reach one in a container. Install Redis, or add --runtime docker or --network host.",
      { code: "NO_REDIS" },
    );
  }

  const copy: PrivateCopyOptions = { system, cache: options.cache ?? cacheFolder(system.env), onProgress, supervisor };
  if (hasApt(system)) {
    onProgress?.(`No Redis on PATH: downloading this system's Redis package into ${copy.cache} (first run only)`);
    try {
      return await makePrivateCopy(REDIS_PACKAGES, copy);
    } catch (error) {
      tried.push(`downloading this system's Redis package: ${messageOf(error)}`);
    }
  } else {
    tried.push("downloading this system's Redis package: only on Debian and Ubuntu");
  }

  const container = await findContainer(system, copy.cache, onProgress);
  if (typeof container !== "string") return container;
  tried.push(`a container: ${container}`);
  throw new UnavailableError(notFoundMessage(tried), { code: "NO_REDIS" });
}

/**
 * Like `findRedis`, but downloads nothing and starts no container. Undefined if this machine has no Redis.
 * @param tried receives the reason for each unsuccessful lookup
 */
export async function findInstalledRedis(
  options: FindRedisOptions = {},
  tried: string[] = [],
): Promise<RedisInstallation | undefined> {
  const { system = thisMachine(options.supervisor) } = options;
  const named = options.redisBin || system.env.HARNESS_REDIS_BIN;
  if (named) return findNamed(system, named, options.optionName ?? "--redis-bin");
  const onPathFound = await findOnPath(system, tried);
  return onPathFound ?? findPrivateCopy(REDIS_PACKAGES, { system, cache: options.cache ?? cacheFolder(system.env) });
}

async function findEngine(options: FindRedisOptions, system: FindSystem): Promise<RedisInstallation> {
  const container = await findContainer(system, options.cache ?? cacheFolder(system.env), options.onProgress);
  if (typeof container !== "string") return container;
  throw new UnavailableError(
    `--runtime docker: ${container}. Install Docker or Podman and start it, or remove the option: servers then run as processes.`,
    { code: "NO_ENGINE" },
  );
}

async function findNamed(system: FindSystem, named: string, optionName: string): Promise<RedisInstallation> {
  const how = named === system.env.HARNESS_REDIS_BIN ? "environment" : "flag";
  const source = how === "flag" ? optionName : "HARNESS_REDIS_BIN";
  const candidates = system.isFolder(named) ? SERVER_NAMES.map((name) => join(named, name)) : [named];
  const server = candidates.find((path) => system.isExecutable(path));
  if (!server) {
    const wanted = candidates.length > 1 ? `holds neither ${SERVER_NAMES.join(" nor ")}` : "is not an executable file";
    throw new UsageError(`${source} ${named} ${wanted}. Give the path of a redis-server, or of its folder.`, {
      code: "BAD_REDIS_BIN",
    });
  }
  const found = await inspectServer(system, server, how);
  if (typeof found === "string") throw new UsageError(`${source}: ${found}.`, { code: "BAD_REDIS_BIN" });
  if (!isAccepted(found.version)) {
    throw new UnavailableError(
      `${source} ${server} is version ${found.version}; ${OLDEST_VERSION} or later is needed. Remove ${source} to let Holdfast look for another Redis.`,
      { code: "REDIS_TOO_OLD" },
    );
  }
  return found;
}

async function findOnPath(system: FindSystem, tried: string[]): Promise<RedisInstallation | undefined> {
  for (const name of SERVER_NAMES) {
    const server = onPath(system, name);
    if (!server) continue;
    const found = await inspectServer(system, server, "path");
    if (typeof found !== "string" && isAccepted(found.version)) return found;
    tried.push(typeof found === "string" ? found : `${server} is version ${found.version}, too old`);
  }
  if (tried.length === 0) tried.push(`${SERVER_NAMES.join(" and ")}: not on PATH`);
  return undefined;
}

/** The ways to install Redis that an error message suggests, one per line. */
const WAYS_TO_GET_REDIS = [
  "Debian, Ubuntu:  sudo apt-get install redis-server",
  "Fedora, RHEL:    sudo dnf install redis    (or: sudo dnf install valkey)",
  "Alpine:          sudo apk add redis",
  "macOS:           brew install redis",
  "Without root:    conda create --prefix ./redis --channel conda-forge redis-server    then add --redis-bin ./redis/bin",
  "Docker:          docker run --rm --detach --publish 127.0.0.1:6379:6379 redis:8    then add --redis redis://127.0.0.1:6379",
] as const;

/** @param tried the reason for each unsuccessful lookup */
function notFoundMessage(tried: readonly string[]): string {
  return [
    `No Redis was found (${OLDEST_VERSION} or later is needed). Tried:`,
    ...tried.map((line) => `  - ${line}`),
    "Install Redis with the command for your system, or select an existing binary with --redis-bin PATH:",
    ...WAYS_TO_GET_REDIS.map((line) => `  ${line}`),
  ].join("\n");
}
