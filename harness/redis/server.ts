import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { messageOf, UnavailableError } from "../core/errors.ts";
import { freePort } from "../core/ports.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { tryOr } from "../core/try-or.ts";
import { adminClient, respondsToPing } from "./admin-client.ts";
import type { RedisInstallation } from "./find-system.ts";
import {
  type Directives,
  directiveLines,
  type ServerExit,
  type ServerProcess,
  serverConfig,
  startServerProcess,
} from "./server-process.ts";

interface RestartOptions extends RestartChanges {
  /** Whether to delete the server's data on disk before restarting it. */
  emptied?: boolean;
}

/** A server that ended by itself, or was killed from outside of the run. */
export interface UnplannedExit extends ServerExit {
  name: string;
  /** The last lines of the server's log. */
  log: string;
}

export interface RedisServer {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly password: string | undefined;
  /** The current pid, which changes with each restart. Undefined for a container. */
  readonly pid: number | undefined;
  readonly version: string;
  /** The server's working folder, with `redis.conf`, `log` and `appendonlydir`. */
  readonly folder: string;
  /** A client that is connected to the server itself, not through the proxy. It reconnects after a restart. */
  readonly admin: Redis;
  /** True while the server's process exists, even if it is paused. */
  readonly alive: boolean;
  /** True from `pause` until `resume`. */
  readonly isPaused: boolean;
  /** Resolves if the server ends by itself, or is killed from outside of the run. Stays pending otherwise. */
  readonly unplannedExit: Promise<UnplannedExit>;
  ping(withinMs?: number): Promise<boolean>;
  /** Sends SIGSTOP, and resolves once the process has stopped. */
  pause(): Promise<void>;
  /** Sends SIGCONT, and resolves once the server answers, or immediately if it was killed meanwhile. */
  resume(): Promise<void>;
  /** Sends SIGKILL, and resolves once the process has ended. The server's files are kept. */
  kill(): Promise<void>;
  /** Kills the server if it is running, starts it on the same port, and resolves once it answers. */
  restart(options?: RestartOptions): Promise<void>;
  /** Removes every key and every script. */
  flush(): Promise<void>;
  /** Ends the server, even if it is paused, and resolves once it has exited. It is idempotent. */
  stop(): Promise<void>;
  /** Returns the last lines of the server's log. */
  log(lines?: number): string;
}

/**
 * A password for a run's servers. Without one, any local user could make a server write files as the user who started
 * it.
 */
export const makeRedisPassword = (): string => randomBytes(16).toString("hex");

const RESUME_TIMEOUT_MS = 10_000;

/**
 * Starts a server on a free port of loopback and waits until it answers.
 * @throws UnavailableError with the last lines of its log when it does not come up
 */
export async function startRedisServer(options: RedisServerOptions): Promise<RedisServer> {
  const folder = join(options.folder, options.name.replaceAll(":", "-"));
  mkdirSync(folder, { mode: 0o700 });
  const started = await startOnFreePort(options, folder);
  return serverHandle(options, folder, started);
}

function serverHandle(
  options: RedisServerOptions,
  folder: string,
  { process, admin, port }: StartedServer,
): RedisServer {
  const { name, redis } = options;
  let current = process;
  let killed: ServerProcess | undefined;
  let paused: ServerProcess | undefined;
  const { promise: unplannedExit, resolve: reportUnplanned } = Promise.withResolvers<UnplannedExit>();
  const watch = (started: ServerProcess) =>
    started.exited.then((exit) => {
      if (started !== killed) reportUnplanned({ name, ...exit, log: tail(folder, 20) });
    });
  watch(current);

  const server: RedisServer = {
    name,
    host: HOST,
    port,
    password: options.password,
    version: redis.version,
    folder,
    admin,
    unplannedExit,
    get pid() {
      return current.pid;
    },
    get alive() {
      return current.alive;
    },
    ping: (withinMs = 1_000) => respondsToPing(admin, withinMs),
    get isPaused() {
      return paused === current;
    },
    pause() {
      paused = current;
      return current.signal("SIGSTOP");
    },
    async resume() {
      const started = current;
      paused = undefined;
      if (started === killed) return;
      const failed = await tryResume(started, admin);
      // A fault has killed the server meanwhile, so there is nothing to resume.
      if (failed && started !== killed) throw new Error(`${name} ${failed.message}`, { cause: failed });
    },
    async kill() {
      killed = current;
      if (current.alive) await current.signal("SIGKILL");
    },
    async restart({ emptied = false, ...changes } = {}) {
      await server.kill();
      if (emptied) await removeData(folder);
      current = await startAgain(options, folder, port, admin, changes);
      watch(current);
      await options.afterRestart?.(admin);
    },
    async flush() {
      await admin.flushall("SYNC");
      await admin.script("FLUSH", "SYNC");
    },
    async stop() {
      admin.disconnect();
      await server.kill();
    },
    log: (lines = 50) => tail(folder, lines),
  };
  return server;
}

/** Sends SIGCONT, and waits until the server answers. Returns the error if this fails. */
async function tryResume(started: ServerProcess, admin: Redis): Promise<Error | undefined> {
  try {
    await started.signal("SIGCONT");
  } catch (error) {
    return new Error(`could not be continued: ${messageOf(error)}`, { cause: error });
  }
  if (await respondsToPing(admin, RESUME_TIMEOUT_MS)) return undefined;
  return new Error(`did not answer within ${RESUME_TIMEOUT_MS / 1000} s after it was resumed`);
}

async function removeData(folder: string): Promise<void> {
  for (const name of ["appendonlydir", "appendonly.aof", "dump.rdb"]) {
    await rm(join(folder, name), { recursive: true, force: true });
  }
}

export interface RedisServerOptions {
  redis: RedisInstallation;
  supervisor: Supervisor;
  /** The run's temporary folder, in which the server gets a subfolder. */
  folder: string;
  /** The server's name, such as `node:1`. It must be unique within the run. */
  name: string;
  /** How the server persists its data. Default: not at all. */
  persistence?: "none" | "aof";
  /** The source address of the server's outgoing connections, by which the proxy recognises it: `127.0.2.1`. */
  sourceAddress?: string | undefined;
  /** The password that every client must give. */
  password?: string | undefined;
  /** True to start a Redis Sentinel instead of a data server. */
  sentinel?: boolean;
  /** Additional redis.conf directives, which override the generated ones. */
  config?: Directives;
  /** Additional environment variables, such as LD_PRELOAD for a fake clock. */
  env?: Readonly<Record<string, string>>;
  /** Runs after each restart, before `restart` resolves. */
  afterRestart?(admin: Redis): Promise<void>;
}

interface RestartChanges {
  /** Additional redis.conf directives, which also apply to later restarts. */
  config?: Directives;
  /** Additional environment variables, which apply until the next restart. */
  env?: Readonly<Record<string, string>>;
}

const HOST = "127.0.0.1";
const READY_TIMEOUT_MS = 30_000;
const MAX_ATTEMPTS = 10;
const ADDRESS_IN_USE = /address already in use/i;

interface StartedServer {
  process: ServerProcess;
  admin: Redis;
  port: number;
}

async function startOnFreePort(options: RedisServerOptions, folder: string): Promise<StartedServer> {
  for (let attempt = 1; ; attempt++) {
    const port = await freePort(HOST);
    writeConfig(options, folder, port);
    const process = launch(options, folder, port);
    const { password } = options;
    await untilListening(process, port);
    const admin = adminClient({ host: HOST, port, password });
    try {
      await untilReady(process, admin, folder);
      return { process, admin, port };
    } catch (error) {
      admin.disconnect();
      if (process.alive) await process.signal("SIGKILL");
      if (ADDRESS_IN_USE.test(tail(folder, 5)) && attempt < MAX_ATTEMPTS) {
        rmSync(join(folder, "log"));
        continue;
      }
      throw failedToStart(options.name, folder, error);
    }
  }
}

/**
 * Restarts a server on its port. It retries, because a connection of the previous process may briefly keep the port in
 * use.
 */
async function startAgain(
  options: RedisServerOptions,
  folder: string,
  port: number,
  admin: Redis,
  changes: RestartChanges,
): Promise<ServerProcess> {
  // The configuration file is not written anew, because the server or a sentinel may have changed it.
  changeConfig(folder, changes.config);
  for (let attempt = 1; ; attempt++) {
    rmSync(join(folder, "log"), { force: true });
    const process = launch(options, folder, port, changes);
    try {
      await untilReady(process, admin, folder);
      return process;
    } catch (error) {
      if (process.alive) await process.signal("SIGKILL");
      if (!ADDRESS_IN_USE.test(tail(folder, 5)) || attempt >= MAX_ATTEMPTS)
        throw failedToStart(options.name, folder, error);
      await sleep(100 * attempt);
    }
  }
}

/** Appends directives to the configuration file. They override earlier directives of the same name. */
function changeConfig(folder: string, config: Directives = {}): void {
  appendFileSync(configFile(folder), `\n${directiveLines(config)}`);
}

function writeConfig(options: RedisServerOptions, folder: string, port: number): void {
  const { redis, persistence = "none", sourceAddress, password, sentinel = false, config = {} } = options;
  const published = redis.container?.network === "published";
  const content = { port, folder, persistence, sourceAddress, password, sentinel, published, config };
  writeFileSync(configFile(folder), serverConfig({ version: redis.version, ...content }), { mode: 0o600 });
}

function launch(
  { redis, supervisor, sentinel, env }: RedisServerOptions,
  folder: string,
  port: number,
  changes: RestartChanges = {},
): ServerProcess {
  return startServerProcess({
    redis,
    supervisor,
    args: [configFile(folder), ...(sentinel ? ["--sentinel"] : [])],
    folder,
    port,
    logFile: join(folder, "log"),
    env: { ...env, ...changes.env },
  });
}

const configFile = (folder: string) => join(folder, "redis.conf");

/**
 * Polls until the server's port is open, which takes a few ms. A Redis client that connected too early would back off
 * for longer than that.
 */
async function untilListening(process: ServerProcess, port: number): Promise<void> {
  for (let tries = 0; tries < 200 && process.alive; tries++) {
    const socket = connect(port, HOST);
    const isListening = await once(socket, "connect").then(Boolean, () => false);
    socket.destroy();
    if (isListening) return;
    await sleep(1);
  }
}

/**
 * Waits until the server answers and has loaded its data. Checks that it is the process that was started, since another
 * server may have taken the port.
 */
async function untilReady(process: ServerProcess, admin: Redis, folder: string): Promise<void> {
  const deadline = performance.now() + READY_TIMEOUT_MS;
  const ended = process.exited.then(({ code, signal }) => {
    throw new Error(`it ended with ${signal ?? `exit code ${code}`}`);
  });
  ended.catch(() => {});
  for (;;) {
    const info = await Promise.race([ended, admin.info("server").catch(messageOf)]);
    if (info.includes(`config_file:${configFile(folder)}`) && isSameProcess(info, process)) return;
    if (performance.now() > deadline)
      throw new Error(`it did not answer within ${READY_TIMEOUT_MS / 1000} s (${info})`);
    await Promise.race([ended, sleep(10)]);
  }
}

function isSameProcess(info: string, { pid }: ServerProcess): boolean {
  return pid === undefined || info.includes(`process_id:${pid}\r\n`);
}

function failedToStart(name: string, folder: string, error: unknown): UnavailableError {
  // The end of a crash report is a memory dump, and asks for a bug report to Redis.
  const crash = /^.* crashed by signal: \d+/m.exec(tail(folder, Number.POSITIVE_INFINITY))?.[0];
  const log = crash ? `${crash}\nName another Redis with --redis-bin.` : tail(folder, 15);
  return new UnavailableError(
    `The Redis server ${name} did not come up: ${messageOf(error)}.${log ? ` The end of its log:\n${log}` : ""}`,
    { code: "REDIS_DID_NOT_START", cause: error },
  );
}

/** The last lines of a server's log since the last restart. */
function tail(folder: string, lines: number): string {
  return tryOr(() => readFileSync(join(folder, "log"), "utf8").trimEnd().split("\n").slice(-lines).join("\n"), "");
}
