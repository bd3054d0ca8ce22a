// Where the programs of a run share a port, the proxy tells them apart by the process at the other end. Linux shows this in /proc.
import { readdirSync } from "node:fs";
import { listOpenFiles, listTcpSockets, readProcFile } from "../../core/open-files.ts";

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
  /** The name of each socket, by its ports. */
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
    const socket = this.sockets.get(ports);
    if (socket === undefined) return undefined;
    const pid = this.processes.find((one) => listOpenFiles(one).some(({ name }) => name === socket));
    // Another process may have this id by now.
    return pid === undefined ? undefined : readSource(pid, this.run);
  }
}

const readSockets = (protocol: "tcp" | "tcp6"): Map<string, string> =>
  new Map(listTcpSockets(protocol).map(({ name, localPort, remotePort }) => [`${localPort} ${remotePort}`, name]));

function readProcesses(run: string): string[] {
  return readdirSync("/proc").filter((name) => /^\d+$/.test(name) && readSource(name, run) !== undefined);
}

function readSource(pid: string, run: string): string | undefined {
  const start = `${VARIABLE}=${run} `;
  return readProcFile(`${pid}/environ`)
    .split("\0")
    .find((one) => one.startsWith(start))
    ?.slice(start.length);
}
