// Identifies which program opened a connection, when several programs share a proxy port. Linux exposes a socket's
// process in /proc.
import { readdirSync } from "node:fs";
import { listOpenFiles, listTcpSockets, readProcFile } from "../../core/open-files.ts";

const VARIABLE = "HOLDFAST_SOURCE";

/**
 * Returns the environment variable that labels a program's process, so that the proxy can identify its connections on a
 * shared port.
 */
export const sourceEnvironment = (run: string, source: string): Record<string, string> => ({
  [VARIABLE]: `${run} ${source}`,
});

/** The source name for a connection from a process that does not belong to this run. */
export const FOREIGN_SOURCE = "stranger";

interface Ports {
  from: number;
  to: number;
}

/**
 * Identifies which of a run's programs opened a connection, through /proc. Reading /proc blocks the proxy for
 * milliseconds, and cluster clients open many connections at once. So the data is cached, and reread only on a miss.
 */
export class ConnectionOwners {
  private readonly run: string;
  /** Maps a connection's local and remote ports to its socket's name in /proc. */
  private sockets = new Map<string, string>();
  /** The ids of the processes of the run. */
  private processes: readonly string[] = [];

  constructor(run: string) {
    this.run = run;
  }

  /** Returns the name of the program that opened a connection, or undefined where /proc is unavailable, as on macOS. */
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
    return this.findOwner(ports) ?? FOREIGN_SOURCE;
  }

  private findOwner(ports: string): string | undefined {
    const socket = this.sockets.get(ports);
    if (socket === undefined) return undefined;
    const pid = this.processes.find((one) => listOpenFiles(one).some(({ name }) => name === socket));
    // Reread the process's environment, because the cached pid may have been reused.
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
