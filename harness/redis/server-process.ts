import { randomBytes } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import type { Options, ResultPromise } from "execa";
import { processState, waitForProcessState } from "../core/process-state.ts";
import { runOrThrow } from "../core/run-command.ts";
import { type Supervisor, spawnSupervised } from "../core/supervisor/parent.ts";
import { isProcessRunning } from "../core/supervisor/process-identity.ts";
import { containerArguments, userOf } from "./container.ts";
import { isVersionAtLeast, type RedisContainer, type RedisInstallation } from "./find-system.ts";

export interface ServerExit {
  code: number | null;
  signal: NodeJS.Signals | null;
}

/** A running Redis server, as a child process or a container. Each restart creates a new `ServerProcess`. */
export interface ServerProcess {
  /** The server's pid. Undefined for a container, whose process is not our child. */
  readonly pid: number | undefined;
  readonly alive: boolean;
  readonly exited: Promise<ServerExit>;
  /** Sends a signal, and resolves once the process has stopped, resumed or exited. Rejects if it had already exited. */
  signal(signal: "SIGSTOP" | "SIGCONT" | "SIGKILL"): Promise<void>;
}

interface ServerStart {
  redis: RedisInstallation;
  supervisor: Supervisor;
  /** The server's command-line arguments, such as its configuration file and `--sentinel`. */
  args: readonly string[];
  folder: string;
  port: number;
  /** The server's output is added to this file. */
  logFile: string;
  env: Readonly<Record<string, string>>;
}

/** Kills a container before removing it, because Podman's `rm --force` waits 10 s for a paused server. */
const REMOVE = '"$1" kill --signal KILL "$2" > /dev/null 2>&1; exec "$1" rm --force "$2"';

export function startServerProcess(start: ServerStart): ServerProcess {
  const { container } = start.redis;
  return container ? startContainer(start, container) : startLocal(start);
}

function startLocal(start: ServerStart): ServerProcess {
  const { redis, args, env } = start;
  const child = spawnLogged(start, redis.server, args, { ...process.env, ...redis.env, ...env });
  const exited = exitOf(child);
  return {
    pid: child.pid,
    get alive() {
      return isProcessRunning(child.nodeChildProcess);
    },
    exited,
    async signal(signal) {
      // A child's pid is not reused before its `exit` event, so this check keeps the signal from reaching another
      // process.
      if (!isProcessRunning(child.nodeChildProcess))
        throw new Error(`the server (process ${child.pid}) is not running`);
      child.kill(signal);
      if (signal === "SIGKILL") await exited;
      else await waitForProcessState(child.pid as number, signal === "SIGSTOP" ? "stopped" : "running");
    },
  };
}

function startContainer(start: ServerStart, container: RedisContainer): ServerProcess {
  const { supervisor, args, folder, port, env } = start;
  const name = `holdfast-${supervisor.runId}-${randomBytes(4).toString("hex")}`;
  const engine = (...args: string[]) => runOrThrow(container.engine, args);
  const removal = ["sh", "-c", REMOVE, "sh", container.engine, name];
  supervisor.ownCommand(removal);
  const user = userOf({ platform: process.platform, uid: process.getuid?.(), gid: process.getgid?.() });
  const program = ["redis-server", ...args];
  const child = spawnLogged(
    start,
    container.engine,
    containerArguments({ container, user, name, folder, port, env, program }),
  );
  const exited = exitOf(child);
  exited.then(() => supervisor.disownCommand(removal));
  return {
    pid: undefined,
    get alive() {
      return isProcessRunning(child.nodeChildProcess);
    },
    exited,
    async signal(signal) {
      if (!isProcessRunning(child.nodeChildProcess)) throw new Error(`the server (container ${name}) is not running`);
      await engine("kill", "--signal", signal.slice("SIG".length), name);
      if (signal === "SIGKILL") return void (await exited);
      // If the engine runs in a virtual machine, the same pid may belong to an unrelated process here.
      if (container.network === "published") return;
      const pid = Number(await engine("inspect", "--format", "{{.State.Pid}}", name));
      if ((await processState(pid)) !== "gone")
        await waitForProcessState(pid, signal === "SIGSTOP" ? "stopped" : "running");
    },
  };
}

function spawnLogged(
  { supervisor, folder, logFile }: ServerStart,
  file: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv = process.env,
): ResultPromise {
  const log = openSync(logFile, "a");
  try {
    return spawnSupervised(supervisor, file, args, { cwd: folder, env, stdio: ["ignore", log, log] } as Options);
  } finally {
    closeSync(log);
  }
}

function exitOf(child: ResultPromise): Promise<ServerExit> {
  const exited = child.then(({ exitCode = null, signal = null, originalMessage }) => {
    if (child.pid === undefined) throw new Error(`The server could not be started: ${originalMessage}`);
    return { code: exitCode, signal };
  });
  // Prevent an unhandled rejection. Callers that await the exit still get the error.
  exited.catch(() => {});
  return exited;
}

/**
 * The directives of a redis.conf by name, with their values as written in the file. A list of values repeats the
 * directive.
 */
export type Directives = Readonly<Record<string, string | readonly string[]>>;

export interface ServerConfigOptions {
  /** The server's version, since older servers do not know all directives. */
  version: string;
  port: number;
  folder: string;
  /** With `aof`, the server syncs an append-only file every second, so its data survives a kill of the process. */
  persistence: "none" | "aof";
  /** The source address of the server's outgoing connections, such as those to its primary: `127.0.2.1`. */
  sourceAddress?: string | undefined;
  /** The password that clients must give. A replica gives it to its primary, too. */
  password?: string | undefined;
  sentinel: boolean;
  /**
   * True in a container with a published port. The server must then bind all interfaces, because its loopback is not
   * the host's.
   */
  published: boolean;
  /** Additional redis.conf directives, which override the generated ones. */
  config: Directives;
}

/** Generates a test server's redis.conf. By default, it listens only on loopback and persists nothing. */
export function serverConfig(options: ServerConfigOptions): string {
  const directives: Directives = {
    ...listening(options),
    daemonize: "no",
    dir: quoted(options.folder),
    logfile: quoted(""),
    // Redis would write its process title over the environment, by which the supervisor finds the processes of a run.
    "set-proc-title": "no",
    requirepass: options.password === undefined ? [] : quoted(options.password),
    ...(options.sentinel ? {} : serving(options)),
    ...options.config,
  };
  return directiveLines(directives);
}

export function directiveLines(directives: Directives): string {
  return Object.entries(directives)
    .flatMap(([name, values]) => [values].flat().map((value) => `${name} ${value}\n`))
    .join("");
}

/** Quotes a value for redis.conf. This is needed if the value is empty or has spaces. */
export function quoted(value: string): string {
  return `"${value.replaceAll("\\", "\\\\").replaceAll('"', '\\"')}"`;
}

function listening({ version, port, sourceAddress, published }: ServerConfigOptions): Directives {
  // Protected mode refuses clients from loopback addresses other than 127.0.0.1, such as 127.0.1.2. `bind` decides who
  // may connect.
  const common = { port: String(port), "protected-mode": "no" };
  if (published) return { ...common, bind: "0.0.0.0" };
  if (sourceAddress === undefined) return { ...common, bind: "127.0.0.1" };
  // Redis before 7.0 has no `bind-source-addr`, and uses its first `bind` address for outgoing connections.
  if (!isVersionAtLeast(version, "7.0.0")) return { ...common, bind: `${sourceAddress} 127.0.0.1` };
  return { ...common, bind: "127.0.0.1", "bind-source-addr": sourceAddress };
}

function serving({ version, persistence, password }: ServerConfigOptions): Directives {
  return {
    masterauth: password === undefined ? [] : quoted(password),
    save: quoted(""),
    appendonly: persistence === "aof" ? "yes" : "no",
    appendfsync: "everysec",
    "enable-debug-command": isVersionAtLeast(version, "7.0.0") ? "local" : [],
    // By default, a primary waits five seconds for further replicas before it sends its data.
    "repl-diskless-sync-delay": "0",
  };
}
