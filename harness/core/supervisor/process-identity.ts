import { type ChildProcess, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { readProcFile } from "../open-files.ts";
import { tryOr } from "../try-or.ts";

/** Identifies a process, so that a later process with the same id is not taken for it. */
export interface ProcessIdentity {
  pid: number;
  /** The process's start time in the system's own format. It is only compared for equality. */
  startTime: string;
}

/** The identity of a running process. Undefined if there is none, or only a zombie. */
export function identifyProcess(
  pid: number,
  platform: NodeJS.Platform = process.platform,
): ProcessIdentity | undefined {
  const state = platform === "linux" ? stateFromProc(pid) : stateFromPs(pid);
  return state === undefined || state.zombie ? undefined : { pid, startTime: state.startTime };
}

/** Whether exactly this process still runs. False for a zombie, and for another process with the same id. */
export function isAlive(identity: ProcessIdentity, platform: NodeJS.Platform = process.platform): boolean {
  return identifyProcess(identity.pid, platform)?.startTime === identity.startTime;
}

interface ProcessState {
  startTime: string;
  zombie: boolean;
}

/**
 * proc(5): the second field is the name in parentheses, which may hold spaces and parentheses; state is field 3, start
 * time field 22.
 */
export function parseProcStat(stat: string): ProcessState | undefined {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [state, startTime] = [fields[0], fields[19]];
  if (!state || !startTime) return undefined;
  return { startTime, zombie: state === "Z" || state === "X" };
}

/** Parses the output of `ps -o stat=,lstart=`: `Ss+ Mon Jan 5 10:11:12 2026`. */
export function parsePs(output: string): ProcessState | undefined {
  const [, state, startTime] = /^\s*(\S+)\s+(\S.*?)\s*$/.exec(output) ?? [];
  if (!state || !startTime) return undefined;
  return { startTime, zombie: state.startsWith("Z") };
}

function stateFromProc(pid: number): ProcessState | undefined {
  return tryOr(() => parseProcStat(readFileSync(`/proc/${pid}/stat`, "latin1")), undefined);
}

const ps = (...args: string[]): string =>
  spawnSync("ps", args, { encoding: "utf8", env: { ...process.env, LC_ALL: "C" } }).stdout ?? "";

const stateFromPs = (pid: number): ProcessState | undefined => parsePs(ps("-o", "stat=,lstart=", "-p", String(pid)));

/**
 * All running processes that these processes started, directly or not.
 * @param isIncluded returns false to skip a process and its own descendants
 */
export function descendantsOf(
  parents: readonly ProcessIdentity[],
  isIncluded: (process: ProcessIdentity) => boolean = () => true,
): ProcessIdentity[] {
  const childrenOf = process.platform === "linux" ? childrenFromProc : childrenFromPs();
  const below = ({ pid }: ProcessIdentity): ProcessIdentity[] =>
    childrenOf(pid)
      .filter(isIncluded)
      .flatMap((one) => [one, ...below(one)]);
  return parents.flatMap(below);
}

function childrenFromProc(pid: number): ProcessIdentity[] {
  return tryOr(() => readdirSync(`/proc/${pid}/task`), [])
    .flatMap((thread) => readProcFile(`${pid}/task/${thread}/children`).split(" "))
    .flatMap((child) => (child.trim() && identifyProcess(Number(child))) || []);
}

/** Returns a lookup of each process's children, built from a single `ps` snapshot. */
function childrenFromPs(): (pid: number) => ProcessIdentity[] {
  const table = [...ps("-A", "-o", "pid=,ppid=,stat=,lstart=").matchAll(/^ *(\d+) +(\d+) (.*)$/gm)];
  return (parent) =>
    table.flatMap(([, pid, ppid, rest = ""]) => {
      const state = Number(ppid) === parent ? parsePs(rest) : undefined;
      return state === undefined || state.zombie ? [] : { pid: Number(pid), startTime: state.startTime };
    });
}

/** Every process of a run has this variable, so that processes that were never registered are found too. */
export const RUN_ID_VARIABLE = "HOLDFAST_RUN_ID";

/**
 * Lists the run's other processes, identified by the run id in their environment or by their file-lock limit. Empty
 * outside Linux.
 */
export const listProcessesOfRun = (runId: string): ProcessIdentity[] =>
  processesThat(
    (pid) => hasVariable(pid, `${RUN_ID_VARIABLE}=${runId}`) || readProcessGroupTag(pid, runId) !== undefined,
  );

/** Lists the user's programs that the run started with this group tag, and their descendants. */
export const listUserProcesses = (runId: string, group = 0): ProcessIdentity[] =>
  processesThat((pid) => readProcessGroupTag(pid, runId) === group);

function processesThat(belong: (pid: string) => boolean): ProcessIdentity[] {
  if (process.platform !== "linux") return [];
  return readdirSync("/proc").flatMap((name) => {
    if (!/^\d+$/.test(name) || Number(name) === process.pid) return [];
    // Skip a process whose /proc entry is unreadable: it has exited, or belongs to another user.
    return tryOr(() => (belong(name) ? (identifyProcess(Number(name)) ?? []) : []), []);
  });
}

const hasVariable = (pid: string, variable: string): boolean =>
  readFileSync(`/proc/${pid}/environ`, "latin1").split("\0").includes(variable);

const fileLocksOf = (pid: number | string): string =>
  /^Max file locks +(\S+)/m.exec(readProcFile(`${pid}/limits`))?.[1] ?? "";

const lockLimitOf = (runId: string): number =>
  Number.parseInt(createHash("sha256").update(runId).digest("hex").slice(0, 12), 16);

const MAX_GROUPS = 64;

/**
 * Reads a process's group tag, which Holdfast encodes in the inherited file-lock rlimit. Undefined if this run has not
 * tagged the process.
 */
export function readProcessGroupTag(pid: number | string, runId: string): number | undefined {
  const group = Number(fileLocksOf(pid)) - lockLimitOf(runId);
  return group >= 0 && group < MAX_GROUPS ? group : undefined;
}

/**
 * Marks the processes that `start` starts: their limit of file locks is a hash of the run id, plus their group. All
 * descendants inherit the limit, even daemons and programs with an empty environment. Linux no longer enforces this
 * limit, so it does no harm. Without `prlimit`, nothing is marked.
 */
export function withProcessMarker<Result>(runId: string, start: () => Result, group = 0): Result {
  const stopMarking = startTaggingChildProcesses(runId, group);
  try {
    return start();
  } finally {
    stopMarking();
  }
}

/**
 * Tags every process that any thread spawns as belonging to the run, so that cleanup can find it. The returned function
 * stops the tagging.
 */
export function startTaggingChildProcesses(runId: string, group = 0): () => void {
  if (process.platform !== "linux") return () => {};
  const limit = (value: string) =>
    spawnSync("prlimit", ["--pid", String(process.pid), `--locks=${value}:`], { stdio: "ignore" });
  const usual = fileLocksOf(process.pid);
  limit(String(lockLimitOf(runId) + group));
  return () => void limit(usual);
}

/*
 * The system reuses process ids, on many machines after 32,768 processes. So a signal is sent only if the process is
 * known to be the same. The id of a child is safe until the child is reaped.
 */

/**
 * Sends a signal to exactly this process, and to its group if it leads one. Another process with the same number gets
 * no signal.
 */
export function signalProcess(identity: ProcessIdentity, signal: NodeJS.Signals): void {
  const { pid } = identity;
  // Never signal pid 1: its group target, -1, would signal every process of this user.
  if (pid <= 1) return;
  for (const target of [-pid, pid]) if (isAlive(identity)) trySignal(target, signal);
}

export const isProcessRunning = ({ pid, exitCode, signalCode }: ChildProcess): boolean =>
  pid !== undefined && exitCode === null && signalCode === null;

/** Signals the process group of a child that was started with `detached`. If the child has ended, nothing is sent. */
export function killProcessGroup(child: ChildProcess, signal: NodeJS.Signals = "SIGKILL"): void {
  if (isProcessRunning(child)) trySignal(-child.pid!, signal);
}

export function trySignal(target: number, signal: NodeJS.Signals): void {
  try {
    process.kill(target, signal);
  } catch {
    // Ignore a failed signal: the process or group has exited, or belongs to another user.
  }
}
