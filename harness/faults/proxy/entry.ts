// The entry point of the fault proxy's process. It exposes `ProxyCore` to its parent over RPC, and exits with the
// parent.
import { readFileSync, writeFileSync } from "node:fs";
import { getPriority, setPriority } from "node:os";
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { DelayErrors } from "./connection/delay-errors.ts";
import { reduceTimerSlack } from "./connection/delay-line.ts";
import { ProxyCore, type ProxyEvents, realTiming } from "./proxy-core.ts";

const usualPriority = getPriority();
const highPriority = -10;
/**
 * The file that holds the CPU priority of this process's session. Linux divides CPU time among sessions first
 * (`sched_autogroup`), so a process's own priority counts only within its session.
 */
const sessionPriorityFile = "/proc/self/autogroup";
let hasHighSessionPriority = false;

process.on("disconnect", () => process.exit(0));
// Ignore Ctrl-C, which reaches the whole process group. The proxy must keep running until its parent has finished.
process.on("SIGINT", () => {});
process.on("SIGHUP", () => {});
reduceTimerSlack();
const core = new ProxyCore(
  Number(process.argv[2] ?? 0),
  {
    watchedCommand: (watchId) => channel.notify("watchedCommand", watchId),
    connected: (...report) => channel.notify("connected", ...report),
    replied: (exchange) => channel.notify("replied", exchange),
  },
  setHighPriority,
  realTiming(new DelayErrors()),
);
const channel = new RpcChannel<ProxyEvents, ProxyCore>(parentProcessRpcPort(), core);

/**
 * Raises the proxy's scheduling priority while a fault is active, if permitted, so that CPU load does not distort
 * delays. It is lowered again afterwards, because waking for every byte reduces throughput.
 */
function setHighPriority(isWanted: boolean): void {
  const priority = isWanted ? Math.min(usualPriority, highPriority) : usualPriority;
  ignoreRefusal(() => {
    if (getPriority() !== priority) setPriority(priority);
  });
  ignoreRefusal(() => {
    if (isWanted === hasHighSessionPriority || !leadsItsSession()) return;
    writeFileSync(sessionPriorityFile, String(isWanted ? highPriority : 0));
    hasHighSessionPriority = isWanted;
  });
}

/** Attempts a priority change and ignores failure, which only makes delays slightly less exact on a busy machine. */
function ignoreRefusal(change: () => void): void {
  try {
    change();
  } catch {
    // The priority change is not permitted, or this is not Linux. The proxy also works at its normal priority.
  }
}

/**
 * Whether this process is a session leader. Otherwise the session may be the user's shell's, whose priority must not
 * change.
 */
function leadsItsSession(): boolean {
  // Skip the parenthesized process name, which may contain spaces. The next fields are state, parent, process group and
  // session.
  const [, , , session] = readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)?.split(" ") ?? [];
  return Number(session) === process.pid;
}
