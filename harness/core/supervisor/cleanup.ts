import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { messageOf } from "../errors.ts";
import { isAlive, listProcessesOfRun, type ProcessIdentity, signalProcess } from "./process-identity.ts";

/** The operating system calls that cleanup needs. */
export interface CleanupSystem {
  isAlive(identity: ProcessIdentity): boolean;
  /** Scans the system for processes tagged with the run's id, which finds even those never registered for cleanup. */
  markedProcesses(): ProcessIdentity[];
  /** Sends a signal to the process, and to its group if it leads one. */
  signal(identity: ProcessIdentity, signal: "SIGCONT" | "SIGKILL"): void;
  run(command: readonly string[]): Promise<void>;
  /** Removes a folder. Returns false if it did not exist. */
  removeFolder(path: string): Promise<boolean>;
  sleep(ms: number): Promise<void>;
}

const POLL_INTERVAL_MS = 50;
const MAX_POLLS = 200;

/**
 * Kills the registered processes, runs the cleanup commands, and removes the registered folders. Never throws.
 * @param quietPolls how many consecutive scans must find no process. Use several if the main process was killed,
 * because a child that has just been spawned is not recognizable immediately
 */
export async function cleanUp(register: Register, system: CleanupSystem, quietPolls: number): Promise<CleanupReport> {
  const killed = new Set<number>();
  const failed: string[] = [];
  for (const process of await endProcesses(register, system, quietPolls, killed)) {
    failed.push(`Process ${process.pid} could not be ended.`);
    killed.delete(process.pid);
  }
  for (const command of register.commands.values()) {
    await system.run(command).catch((error) => failed.push(`${command.join(" ")}: ${messageOf(error)}`));
  }
  const removed: string[] = [];
  for (const folder of register.folders) {
    try {
      if (await system.removeFolder(folder)) removed.push(folder);
    } catch (error) {
      failed.push(`The folder ${folder} could not be removed: ${messageOf(error)}`);
    }
  }
  return { killed: [...killed], removed, failed };
}

async function endProcesses(
  register: Register,
  system: CleanupSystem,
  quietPolls: number,
  killed: Set<number>,
): Promise<ProcessIdentity[]> {
  let living: ProcessIdentity[] = [];
  for (let poll = 0, quiet = 0; quiet < quietPolls && poll < MAX_POLLS; poll++) {
    if (poll > 0) await system.sleep(POLL_INTERVAL_MS);
    living = livingProcesses(register, system);
    quiet = living.length === 0 ? quiet + 1 : 0;
    for (const identity of living) {
      killed.add(identity.pid);
      system.signal(identity, "SIGCONT");
      system.signal(identity, "SIGKILL");
    }
  }
  return living;
}

function livingProcesses(register: Register, system: CleanupSystem): ProcessIdentity[] {
  const registered = [...register.processes.values()].filter((identity) => system.isAlive(identity));
  const known = new Map([...registered, ...system.markedProcesses()].map((identity) => [identity.pid, identity]));
  return [...known.values()];
}

const COMMAND_TIMEOUT_MS = 15_000;

/**
 * Implements `CleanupSystem` for the processes of one run.
 * @param parentPid the main process, which is excluded: it may carry the run's marker, but its process group belongs to
 * the user
 */
export function createCleanupSystem(runId: string, parentPid?: number): CleanupSystem {
  return {
    isAlive: (identity) => isAlive(identity),
    markedProcesses: () => listProcessesOfRun(runId).filter(({ pid }) => pid !== parentPid),
    signal: signalProcess,
    async run([file = "", ...args]) {
      await promisify(execFile)(file, args, { timeout: COMMAND_TIMEOUT_MS, killSignal: "SIGKILL" });
    },
    async removeFolder(path) {
      if (!existsSync(path)) return false;
      await rm(path, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 });
      return true;
    },
    sleep: (ms) => sleep(ms),
  };
}

/** What the supervisor cleans up at the end: processes, commands that undo something, and folders. */
interface Register {
  processes: Map<number, ProcessIdentity>;
  /** The cleanup commands to run at the end, keyed by their JSON text. */
  commands: Map<string, readonly string[]>;
  folders: Set<string>;
}

export function emptyCleanupRegistry(): Register {
  return { processes: new Map(), commands: new Map(), folders: new Set() };
}

export function updateCleanupRegistry(register: Register, order: Exclude<SupervisorRequest, { type: "close" }>): void {
  switch (order.type) {
    case "own":
      register.processes.set(order.pid, { pid: order.pid, startTime: order.startTime });
      break;
    case "disown":
      register.processes.delete(order.pid);
      break;
    case "own-folder":
      register.folders.add(order.path);
      break;
    case "disown-folder":
      register.folders.delete(order.path);
      break;
    case "own-command":
      register.commands.set(JSON.stringify(order.command), order.command);
      break;
    case "disown-command":
      register.commands.delete(JSON.stringify(order.command));
      break;
  }
}

/**
 * The messages to the supervisor process, sent as JSON lines on its standard input. They have no schema, because only
 * Holdfast writes them, and loading zod would triple the supervisor's start-up time.
 */
export type SupervisorRequest =
  | ({ type: "own" } & ProcessIdentity)
  | { type: "disown"; pid: number }
  | { type: "own-folder" | "disown-folder"; path: string }
  | { type: "own-command" | "disown-command"; command: readonly string[] }
  /** A clean shutdown. If the pipe closes without this message, the main process was killed. */
  | { type: "close" };

/** The leftover processes and folders that the supervisor removed, and any cleanup failures. */
export interface CleanupReport {
  /** Processes that had to be killed. */
  killed: number[];
  /** Folders that had to be removed. */
  removed: string[];
  /** One sentence for each thing that could not be cleaned up. */
  failed: string[];
}

/** The answers of a supervisor. Each is a line of JSON on its standard output. */
export type SupervisorReply = { type: "ready" } | { type: "cleaned"; report: CleanupReport };

export function serializeSupervisorMessage(message: SupervisorRequest | SupervisorReply): string {
  return `${JSON.stringify(message)}\n`;
}
