import { readdirSync, readFileSync } from "node:fs";

type ProcessState = "running" | "stopped" | "gone";

/** Whether a process runs, is stopped by a signal, or is gone. A zombie counts as gone. */
export async function processState(pid: number): Promise<ProcessState> {
  const letter = (process.platform === "linux" ? fieldsFromProc(pid)?.[0] : await askPs("state", pid))?.charAt(0);
  if (letter === undefined || letter === "Z" || letter === "X") return "gone";
  return letter === "T" || letter === "t" ? "stopped" : "running";
}

/** Whether any thread of the process is runnable or in disk wait. Always false outside Linux. */
export function hasRunnableThread(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).some((thread) =>
      /[RD]/.test(fieldsFromProc(`${pid}/task/${thread}`)?.[0] ?? ""),
    );
  } catch {
    return false;
  }
}

/** Whether to read /proc. HOLDFAST_WITHOUT_PROC forces the `ps` fallback on Linux, so that tests can cover it. */
export const hasProcFileSystem = (): boolean => process.platform === "linux" && !process.env.HOLDFAST_WITHOUT_PROC;

/**
 * Whether any of these processes or their descendants is runnable or in disk wait, according to one asynchronous `ps`
 * call.
 */
export async function isProcessTreeRunnable(roots: readonly number[]): Promise<boolean> {
  const table = [...(await runPs("-A", "-o", "pid=,ppid=,state=")).matchAll(/^ *(\d+) +(\d+) +(\S)/gm)];
  const tree = new Set(roots);
  for (const parent of tree) for (const [, pid, ppid] of table) if (Number(ppid) === parent) tree.add(Number(pid));
  // `ps` shows a runnable process as R, and one waiting for the disk as D on Linux or U on macOS.
  return table.some(([, pid, , state = ""]) => tree.has(Number(pid)) && "RDU".includes(state));
}

/** The processor time that a process has used, in ms. Undefined: the process is gone. */
export async function processorTimeMs(pid: number): Promise<number | undefined> {
  if (process.platform === "linux") {
    // utime and stime, in hundredths of a second: fields 14 and 15 of the file. The array starts at field 3.
    const [user, system] = fieldsFromProc(pid)?.slice(11, 13) ?? [];
    return user === undefined ? undefined : (Number(user) + Number(system)) * 10;
  }
  const time = await askPs("time", pid);
  // Convert the CPU time that `ps` prints, [hours:]minutes:seconds, to ms.
  return time?.split(":").reduce((total, part) => total * 60 + Number(part) * 1_000, 0);
}

/**
 * Waits until a process is in the given state.
 * @throws Error if the process is gone, or not in this state after `limitMs`
 */
export async function waitForProcessState(pid: number, state: "running" | "stopped", limitMs = 2_000): Promise<void> {
  const deadline = performance.now() + limitMs;
  for (;;) {
    const seen = await processState(pid);
    if (seen === state) return;
    if (seen === "gone") throw new Error(`process ${pid} has exited, but was expected to be ${state}`);
    if (performance.now() > deadline) throw new Error(`process ${pid} is still ${seen} after ${limitMs} ms`);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
}

/**
 * Whether this process's original parent has exited. On Linux, a parent in a different session indicates adoption
 * (except after `setsid`). Testing for parent pid 1 would be wrong there, because npm can be pid 1 in a container.
 */
export function isOrphanProcess(): boolean {
  if (process.platform !== "linux") return process.ppid === 1;
  const [session, parentSession] = [process.pid, process.ppid].map((pid) => fieldsFromProc(pid)?.[3]);
  return parentSession !== undefined && parentSession !== session;
}

/** The fields of a process in /proc after its name. The name is in parentheses, and can have any characters. */
function fieldsFromProc(pid: number | `${number}/task/${string}`): string[] | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  } catch {
    return undefined;
  }
}

async function runPs(...args: string[]): Promise<string> {
  // Import child_process lazily: every CLI command loads this file at startup, and Linux does not need `ps`.
  const { execFile } = await import("node:child_process");
  return await new Promise((resolve) => execFile("ps", args, (error, text) => resolve(error ? "" : text)));
}

const askPs = async (field: "state" | "time", pid: number): Promise<string | undefined> =>
  (await runPs("-o", `${field}=`, "-p", String(pid))).trim() || undefined;

/**
 * How long the threads of this process have run, and have waited for a processor. Only Linux reports it. Elsewhere both
 * are 0.
 */
export function schedulerTimesMs(): { ranMs: number; waitedMs: number } {
  const times = { ranMs: 0, waitedMs: 0 };
  if (process.platform !== "linux") return times;
  for (const thread of readdirSync("/proc/self/task")) {
    const { ranMs, waitedMs } = timesOfThread(`/proc/self/task/${thread}`);
    times.ranMs += ranMs;
    times.waitedMs += waitedMs;
  }
  return times;
}

/** How long this thread has waited for a processor, ms. */
export const ownCpuWaitMs = (): number => timesOfThread("/proc/thread-self").waitedMs;

/**
 * A monotonic clock that excludes this thread's time waiting for a CPU, so that machine load does not trigger timeouts.
 */
export const nowWithoutCpuWaitMs = (): number => performance.now() - ownCpuWaitMs();

/** How long the main thread of a process has waited for a processor, ms. */
export const waitedForProcessorMs = (pid: number): number => timesOfThread(`/proc/${pid}`).waitedMs;

/** How long the main thread of a process has run, ms. Unlike `processorTimeMs`, it shows even a few microseconds. */
export const ranOnProcessorMs = (pid: number): number => timesOfThread(`/proc/${pid}`).ranMs;

function timesOfThread(folder: string): { ranMs: number; waitedMs: number } {
  try {
    const [ranNs, waitedNs] = readFileSync(`${folder}/schedstat`, "utf8").split(" ");
    return { ranMs: Number(ranNs) / 1e6, waitedMs: Number(waitedNs) / 1e6 };
  } catch {
    // Report zero times if /proc cannot be read: the thread has exited, or the system is not Linux.
    return { ranMs: 0, waitedMs: 0 };
  }
}
