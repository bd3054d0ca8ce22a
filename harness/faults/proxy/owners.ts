// Where the programs of a run share a port, the proxy tells them apart by the process at the other end. Linux shows this in /proc.
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

const VARIABLE = "HOLDFAST_SOURCE";

/** The environment by which the proxy knows the programs of a run, where several of them use one port. */
export const sourceEnvironment = (run: string, source: string): Record<string, string> => ({
  [VARIABLE]: `${run} ${source}`,
});

/** The program at the other end of a connection does not belong to the run. */
export const STRANGER = "stranger";

interface Ports {
  from: number;
  to: number;
}

/**
 * Finds the sources of connections. Reading /proc takes milliseconds in which no byte passes the proxy, and a client of a cluster opens
 * many connections at once. So what was read is used again, and is read anew only if it gives no answer.
 */
export class ConnectionOwners {
  private readonly run: string;
  /** The inode of each socket, by its ports. */
  private sockets = new Map<string, string>();
  /** The ids of the processes of the run. */
  private processes: readonly string[] = [];

  constructor(run: string) {
    this.run = run;
  }

  /** Undefined if the system does not show which process owns a connection, as on macOS. */
  findSource({ from, to }: Ports): string | undefined {
    const ports = `${from} ${to}`;
    const known = this.findOwner(ports);
    if (known !== undefined) return known;
    this.sockets = readSockets("tcp");
    if (!this.sockets.has(ports)) this.sockets = readSockets("tcp6");
    if (!this.sockets.has(ports)) return undefined;
    const ofKnownProcess = this.findOwner(ports);
    if (ofKnownProcess !== undefined) return ofKnownProcess;
    this.processes = readProcesses(this.run);
    return this.findOwner(ports) ?? STRANGER;
  }

  private findOwner(ports: string): string | undefined {
    const inode = this.sockets.get(ports);
    if (inode === undefined) return undefined;
    const pid = this.processes.find((one) => hasOpen(one, `socket:[${inode}]`));
    // Another process may have this id by now.
    return pid === undefined ? undefined : readSource(pid, this.run);
  }
}

function readSockets(protocol: "tcp" | "tcp6"): Map<string, string> {
  const sockets = new Map<string, string>();
  const portOf = (address = "") => Number.parseInt(address.slice(-4), 16);
  for (const line of unlessGone(() => readFileSync(`/proc/net/${protocol}`, "utf8"))?.split("\n") ?? []) {
    const [, local, remote, , , , , , , inode] = line.trim().split(/\s+/);
    // A socket that is closed has no inode.
    if (inode !== undefined && inode !== "0") sockets.set(`${portOf(local)} ${portOf(remote)}`, inode);
  }
  return sockets;
}

function readProcesses(run: string): string[] {
  return readdirSync("/proc").filter((name) => /^\d+$/.test(name) && readSource(name, run) !== undefined);
}

function readSource(pid: string, run: string): string | undefined {
  const start = `${VARIABLE}=${run} `;
  return unlessGone(() => readFileSync(`/proc/${pid}/environ`, "utf8"))
    ?.split("\0")
    .find((one) => one.startsWith(start))
    ?.slice(start.length);
}

const hasOpen = (pid: string, socket: string): boolean =>
  (unlessGone(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some(
    (file) => unlessGone(() => readlinkSync(`/proc/${pid}/fd/${file}`)) === socket,
  );

/** A process may end at any time, and processes of other users cannot be read. */
function unlessGone<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
