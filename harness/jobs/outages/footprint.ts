// Detects files, ports and sockets that the workers use besides the test's own servers. Parallel copies of the program
// would conflict over them.

import { lstatSync } from "node:fs";
import { listOpenFiles, listTcpSockets, readProcFile } from "../../core/open-files.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import { runCommand } from "../../core/run-command.ts";
import { listChangedFiles } from "../../sandbox/mounts.ts";
import { sum } from "../trial/progress.ts";
import { listProcessTree, readResidentKb } from "./machine.ts";

export interface ResourceUsage {
  /**
   * A file, port or socket that two copies of the program would share, as a phrase such as
   * `writes or locks /tmp/jobs.db`. Undefined if none was seen.
   */
  shared: string | undefined;
  /** The resident memory of the workers and their Redis and PostgreSQL servers. */
  memoryMb: number;
  /** How many cores the workers kept busy. */
  cores: number;
}

interface ResourceMonitorOptions {
  /** Lists the workers' processes. */
  listPids(): number[];
  supervisorPid: number;
  givenPorts: readonly number[];
  /** Well-known ports, such as 6379, that parallel copies of the program would have to share. */
  fixedPorts: readonly number[];
}

/** How often the workers' open files and sockets are sampled. One that is open for a shorter time may be missed. */
const POLL_INTERVAL_MS = 50;
/** Matches files that hold no shared state: devices, /proc, deleted files and Python's bytecode cache. */
const IGNORED_FILE_PATTERN = /^\/(dev\/(?!shm\/)|proc\/)| \(deleted\)$|\/__pycache__\//;

/**
 * Starts sampling the workers' files, sockets and resource usage, and resolves with a function that stops it and
 * returns the result. Works only on Linux.
 */
export async function monitorResourceUsage(watched: ResourceMonitorOptions): Promise<() => Promise<ResourceUsage>> {
  const { listPids } = watched;
  const measure = async () => ({
    atMs: performance.now(),
    writtenBytes: sum(
      listPids()
        .filter((pid) => !hasDeletedFileOpen(pid))
        .map(readWrittenBytes),
    ),
    busyMs: sum(await Promise.all(listPids().map(async (pid) => (await processorTimeMs(pid)) ?? 0))),
  });
  const startedMs = Date.now();
  const before = await measure();
  const seenSockets = new Set<string>();
  let shared: string | undefined;

  function findShared(): string | undefined {
    const files = listPids().flatMap((pid) => listOpenFiles(pid).map((file) => ({ ...file, pid })));
    const changed = files.find(
      (file) => file.name.startsWith("/") && !IGNORED_FILE_PATTERN.test(file.name) && isWritableOrLocked(file),
    );
    // The process may have closed the file, and reused its descriptor for a socket, before the flags were read.
    if (changed && listOpenFiles(changed.pid).some(({ name }) => name === changed.name))
      return `writes or locks ${changed.name}`;
    const sockets = files
      .map(({ name }) => name)
      .filter((name) => name.startsWith("socket:") && !seenSockets.has(name));
    for (const name of sockets) seenSockets.add(name);
    return sockets.length > 0 ? findSharedPort(sockets, watched) : undefined;
  }
  const poll = () => {
    shared ??= findShared();
  };
  const timer = setInterval(poll, POLL_INTERVAL_MS).unref();
  return async () => {
    clearInterval(timer);
    poll();
    shared ??= await findSharedUnixSocket(seenSockets);
    const after = await measure();
    const started = listProcessTree(process.pid).filter((pid) => pid !== process.pid && pid !== watched.supervisorPid);
    const hasWritten = after.writtenBytes > before.writtenBytes || hasChangedSandboxFiles(startedMs);
    return {
      shared: shared ?? (hasWritten ? "writes to files" : undefined),
      memoryMb: sum(started.map(readResidentKb)) / 1024,
      cores: Math.max(0, after.busyMs - before.busyMs) / (after.atMs - before.atMs),
    };
  };
}

/**
 * The bytes that a process and its exited children have written to disk. This reveals files that were open too briefly
 * to be sampled.
 */
const readWrittenBytes = (pid: number): number =>
  Number(/^write_bytes: (\d+)/m.exec(readProcFile(`${pid}/io`))?.[1] ?? 0);

/**
 * Whether a file was written since this time of day. The sandbox keeps writes in memory, so they do not count as bytes
 * on disk.
 */
const hasChangedSandboxFiles = (sinceMs: number): boolean =>
  listChangedFiles("/").some((path) => (lstatSync(`/${path}`, { throwIfNoEntry: false })?.ctimeMs ?? 0) >= sinceMs);

/**
 * Whether a process has a deleted file open, such as gunicorn's heartbeat file. Its disk writes are then not evidence
 * that it shares files with other processes.
 */
const hasDeletedFileOpen = (pid: number): boolean =>
  listOpenFiles(pid).some(({ name }) => /^\/(?!dev\/|memfd:).* \(deleted\)$/.test(name));

/** Whether a file descriptor is locked or open for writing, in which case its octal flags end in 1 or 2. */
const isWritableOrLocked = ({ pid, descriptor }: { pid: number; descriptor: string }): boolean =>
  /^flags:\s*\d*[12]$|^lock:/m.test(readProcFile(`${pid}/fdinfo/${descriptor}`));

function findSharedPort(
  names: readonly string[],
  { givenPorts, fixedPorts }: ResourceMonitorOptions,
): string | undefined {
  const open = listProcessTree(process.pid).flatMap(listOpenFiles);
  const ofRun = new Set(open.map(({ name }) => name));
  const tcp = [...listTcpSockets("tcp"), ...listTcpSockets("tcp6")];
  const isServed = (port: number) =>
    tcp.some(({ name, localPort, remotePort }) => remotePort === 0 && localPort === port && ofRun.has(name));
  for (const { name, localPort, remotePort } of tcp) {
    if (!names.includes(name) || givenPorts.includes(localPort)) continue;
    if (isServed(localPort)) return `listens at port ${localPort}`;
    if (fixedPorts.includes(remotePort) || !isServed(remotePort)) return `connects to port ${remotePort}`;
  }
  return undefined;
}

/**
 * Finds a named Unix socket that the workers use. It needs `ss` from iproute2, because /proc does not show a socket's
 * peer.
 */
async function findSharedUnixSocket(ofWorkers: ReadonlySet<string>): Promise<string | undefined> {
  const { stdout: table } = await runCommand("ss", ["--unix", "--all"]);
  const named = [...table.matchAll(/^u_\S+ +\S+ +\d+ +\d+ +([^*\s].*?) (\d+) +\* (\d+)/gm)];
  const used = named.find(([, , ...inodes]) => inodes.some((inode) => ofWorkers.has(`socket:[${inode}]`)));
  return used && `uses the socket ${used[1]}`;
}
