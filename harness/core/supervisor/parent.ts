import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, realpathSync } from "node:fs";
import { tmpdir } from "node:os";
import { isAbsolute, join } from "node:path";
import { createInterface } from "node:readline";
import type { ExecaMethod, Options, ResultPromise } from "execa";
import { UnavailableError } from "../errors.ts";
import { resolveDistFile } from "../folders.ts";
import { awaitWithTimeout } from "../waiting.ts";
import {
  type CleanupReport,
  cleanUp,
  createCleanupSystem,
  emptyCleanupRegistry,
  type SupervisorReply,
  type SupervisorRequest,
  serializeSupervisorMessage,
  updateCleanupRegistry,
} from "./cleanup.ts";
import { identifyProcess, listUserProcesses, RUN_ID_VARIABLE, signalProcess } from "./process-identity.ts";

/**
 * A separate process that cleans up after a run. When the main process exits, even by `kill -9`, their pipe closes. The
 * supervisor then kills the registered children, runs the cleanup commands, and removes the registered folders.
 */
export interface Supervisor {
  readonly runId: string;
  readonly pid: number;
  /**
   * Tags the user's programs started through this handle, so that `killUserPrograms` kills only that group. Default: 0.
   */
  readonly group?: number;
  /**
   * Environment variables to pass to every child, so that on Linux the supervisor can find even unregistered children.
   */
  readonly childEnv: Readonly<Record<string, string>>;
  /**
   * execa, for `spawnSupervised`. It is loaded with the supervisor, so that workers and simulations never pay for the
   * import.
   */
  readonly execa: ExecaMethod;
  /**
   * Registers a running process to be killed when the run ends. If the process has ended, a later process with the same
   * id is never killed.
   */
  own(pid: number): void;
  disown(pid: number): void;
  /** Registers a folder, by absolute path, for removal when the run ends. The folder need not exist yet. */
  ownFolder(path: string): void;
  disownFolder(path: string): void;
  /** Registers a command that undoes something, such as `docker rm --force NAME`. */
  ownCommand(command: readonly string[]): void;
  disownCommand(command: readonly string[]): void;
  /** Resolves if the supervisor dies during the run, which leaves nothing to clean up after a crash. */
  readonly lost: Promise<Error>;
  /**
   * Cleans up everything that is still registered, and waits until the supervisor has ended. It can be called again.
   */
  close(): Promise<CleanupReport>;
}

/** The code of the error that ends a run when its supervisor is gone. */
export const SUPERVISOR_LOST = "SUPERVISOR_LOST";

/** The supervisor's startup timeout. On a very busy machine, starting a process can take a minute. */
const START_TIMEOUT_MS = 180_000;
const CLOSE_TIMEOUT_MS = 60_000;

/**
 * Starts the process that cleans up after a run, even if Holdfast is killed.
 * @param options.runId must be unique among the runs on this machine
 */
export async function startSupervisor(options: {
  runId: string;
  entry?: string;
}): Promise<Supervisor & AsyncDisposable> {
  const { runId, entry = resolveDistFile("harness/core/supervisor/entry.js") } = options;
  // Use Node's own spawn, so that the supervisor starts while execa is still loading.
  const child = spawn(process.execPath, [entry, runId], {
    detached: true,
    stdio: ["pipe", "pipe", "inherit"],
    cwd: "/",
    env: { ...process.env, NODE_OPTIONS: "", [RUN_ID_VARIABLE]: "" },
  });
  let closing: Promise<CleanupReport> | undefined;
  let report: CleanupReport | undefined;
  const ended = new Promise<string>((resolve) => {
    child.on("error", (error) => resolve(error.message));
    child.on("close", (code, signal) => resolve(signal ?? `exit code ${code}`));
  });
  const ready = new Promise<void>((resolve) => {
    createInterface({ input: child.stdout }).on("line", (line) => {
      const notice = JSON.parse(line) as SupervisorReply;
      if (notice.type === "ready") resolve();
      else report = notice.report;
    });
  });
  // Ignore a broken pipe, because the `ended` promise already reports the supervisor's exit.
  child.stdin.on("error", () => {});

  // Keep a copy of the registered resources, so that this process can clean up if the supervisor is killed.
  const register = emptyCleanupRegistry();
  const order = (message: SupervisorRequest) => {
    if (message.type !== "close") updateCleanupRegistry(register, message);
    if (child.stdin.writable) child.stdin.write(serializeSupervisorMessage(message));
  };
  const { execa } = await import("execa");
  await orFail(
    Promise.race([ready, ended.then((how) => Promise.reject(new Error(`The supervisor did not start: ${how}.`)))]),
    START_TIMEOUT_MS,
    () => child.kill("SIGKILL"),
  );
  unrefChild(child);

  return {
    runId,
    pid: child.pid as number,
    childEnv: { [RUN_ID_VARIABLE]: runId },
    execa,
    own(pid) {
      const identity = identifyProcess(pid);
      if (identity) order({ type: "own", ...identity });
    },
    disown: (pid) => order({ type: "disown", pid }),
    ownFolder(path) {
      if (!isAbsolute(path) || path === "/")
        throw new Error(`A folder registered for cleanup must have an absolute path other than /: ${path}`);
      order({ type: "own-folder", path });
    },
    disownFolder: (path) => order({ type: "disown-folder", path }),
    ownCommand: (command) => order({ type: "own-command", command: [...command] }),
    disownCommand: (command) => order({ type: "disown-command", command: [...command] }),
    lost: new Promise((resolve) => {
      ended.then((how) => {
        if (closing) return;
        const message =
          `This run's cleanup process (the supervisor) was killed externally (${how}). ` +
          "The run was stopped so that it leaves no processes or files behind. Start it again.";
        resolve(new UnavailableError(message, { code: SUPERVISOR_LOST }));
      });
    }),
    async [Symbol.asyncDispose](this: Supervisor) {
      await this.close();
    },
    close() {
      closing ??= (async () => {
        order({ type: "close" });
        child.stdin.end();
        const how = await orFail(ended, CLOSE_TIMEOUT_MS, () => child.kill("SIGKILL")).catch(() => undefined);
        if (report) return report;
        if (how === undefined) child.kill("SIGKILL");
        return await cleanUp(register, createCleanupSystem(runId), 1);
      })();
      return closing;
    },
  };
}

/** Lets the main process exit while the supervisor is running. Otherwise each would wait for the other. */
function unrefChild(child: ChildProcess): void {
  child.unref();
  for (const stream of [child.stdin, child.stdout]) (stream as unknown as { unref(): void }).unref();
}

const orFail = <Value>(promise: Promise<Value>, afterMs: number, fail: () => void): Promise<Value> =>
  awaitWithTimeout(afterMs, promise, () => {
    fail();
    throw new UnavailableError(
      `The process that cleans up after this run did not answer within ${afterMs / 1000} s. ` +
        "This machine is probably too busy. Start the run again when fewer other programs are running.",
    );
  });

/**
 * Spawns a child that the supervisor kills when the run ends. The child gets the run id in its environment, and its own
 * session, which shields it from Ctrl-C. The returned promise never rejects, and captures output only with the `buffer`
 * option.
 */
export function spawnSupervised(
  supervisor: Supervisor,
  file: string,
  args: readonly string[],
  options: Options = {},
): ResultPromise {
  const child = supervisor.execa(file, args, {
    buffer: false,
    ...options,
    env: { ...(options.env ?? process.env), ...supervisor.childEnv },
    extendEnv: false,
    detached: true,
    reject: false,
    // Disable execa's automatic SIGKILL after SIGTERM, because each caller applies its own grace period.
    forceKillAfterDelay: false,
  } as Options);
  // If the system rejects the call itself, execa returns a stub that emits no events, for which a caller would wait
  // forever.
  if (!child.nodeChildProcess.spawnfile)
    throw new UnavailableError(
      `The system refused to start ${file}. Check its path, its arguments and the free memory.`,
    );
  const { pid } = child;
  if (pid !== undefined) {
    supervisor.own(pid);
    child.nodeChildProcess.once("exit", () => supervisor.disown(pid));
  }
  return child;
}

/** Ends all programs of the user that still run, with everything that they started. */
export function killUserPrograms({ runId, group }: Supervisor): void {
  for (const identity of listUserProcesses(runId, group)) signalProcess(identity, "SIGKILL");
}

/**
 * Makes a temporary folder that only this user can read. It is always removed at the end of the run, because it is
 * registered with the supervisor before it exists.
 */
export function makeSupervisedTempFolder(supervisor: Supervisor, parent = tmpdir()): string {
  const folder = join(realpathSync(parent), `holdfast-${randomBytes(6).toString("hex")}`);
  supervisor.ownFolder(folder);
  mkdirSync(folder, { mode: 0o700 });
  return folder;
}
