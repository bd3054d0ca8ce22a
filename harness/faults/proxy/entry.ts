// The proxy's process. It offers the functions of ProxyCore to its parent, and ends with it.
import { readFileSync, writeFileSync } from "node:fs";
import { getPriority, setPriority } from "node:os";
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { DelayErrors } from "./connection/delay-errors.ts";
import { reduceTimerSlack } from "./connection/delay-line.ts";
import { ProxyCore, type ProxyEvents, realTiming } from "./proxy-core.ts";

const usualPriority = getPriority();
const highPriority = -10;
/**
 * Linux first divides the processor among sessions (`sched_autogroup`), and a priority counts only within its session.
 * This file holds the priority of the session.
 */
const sessionPriorityFile = "/proc/self/autogroup";
let hasHighSessionPriority = false;

process.on("disconnect", () => process.exit(0));
// Ctrl-C reaches the whole process group. The proxy serves on until its parent is done.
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
 * A real network does not wait for a busy processor. While a fault is active this process therefore gets a higher
 * priority, where that is allowed. The priority is lowered again afterwards: a process that is woken at once for each
 * byte gets less done.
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

/** Without the priority, delays are a little less exact while the machine is busy. */
function ignoreRefusal(change: () => void): void {
  try {
    change();
  } catch {
    // Not allowed, or not Linux.
  }
}

/** A session that belongs to the user's shell is left alone. */
function leadsItsSession(): boolean {
  // After the name in parentheses, which may contain anything: state, parent, process group, session.
  const [, , , session] = readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)?.split(" ") ?? [];
  return Number(session) === process.pid;
}
