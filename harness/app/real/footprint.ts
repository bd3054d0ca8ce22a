// Detects files, ports and sockets that the workers share outside the run's servers. Any of them rules out parallel trials.
import { execFile } from "node:child_process";
import { listOpenFiles, listTcpSockets, readProcFile } from "../../core/open-files.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import { sum } from "../trial/progress.ts";
import { listFamily, readResidentKb } from "./machine.ts";

export interface Footprint {
  /** What two copies of the program would share, as part of a sentence: `writes to /tmp/jobs.db`. Undefined: nothing was seen. */
  shared: string | undefined;
  /** The resident size of the workers and their servers. */
  memoryMb: number;
  /** How many cores the workers kept busy. */
  cores: number;
}

interface FootprintTargets {
  /** The first process of each worker. */
  listWorkerPids(): number[];
  supervisorPid: number;
  givenPorts: readonly number[];
  /** The ports of the run that are the same forevery copy, such as 6379. */
  fixedPorts: readonly number[];
}

/** A file or connection that is open for less than this interval may be missed. */
const POLL_INTERVAL_MS = 50;
/** Devices, files that no other process can open, and what Python has compiled hold no state of the program. */
const STATELESS_FILES = /^\/(dev\/(?!shm\/)|proc\/)| \(deleted\)$|\/__pycache__\//;

/** Starts sampling, and resolves with a function that stops it and returns the result. Works only on Linux. */
export async function watchFootprint(watched: FootprintTargets): Promise<() => Promise<Footprint>> {
  const listPids = () => watched.listWorkerPids().flatMap(listFamily);
  const measure = async () => ({
    atMs: performance.now(),
    writtenBytes: sum(
      listPids()
        .filter((pid) => !hasPrivateFile(pid))
        .map(readWrittenBytes),
    ),
    busyMs: sum(await Promise.all(listPids().map(async (pid) => (await processorTimeMs(pid)) ?? 0))),
  });
  const before = await measure();
  const seenSockets = new Set<string>();
  let shared: string | undefined;

  function findShared(): string | undefined {
    const files = listPids().flatMap((pid) => listOpenFiles(pid).map((file) => ({ ...file, pid })));
    const changed = files.find(
      (file) => file.name.startsWith("/") && !STATELESS_FILES.test(file.name) && mayChange(file),
    );
    if (changed) return `writes or locks ${changed.name}`;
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
    shared ??= await findUnixServer(seenSockets);
    const after = await measure();
    const started = listFamily(process.pid).filter((pid) => pid !== process.pid && pid !== watched.supervisorPid);
    return {
      shared: shared ?? (after.writtenBytes > before.writtenBytes ? "writes to files" : undefined),
      memoryMb: sum(started.map(readResidentKb)) / 1024,
      cores: Math.max(0, after.busyMs - before.busyMs) / (after.atMs - before.atMs),
    };
  };
}

/** What a process and its ended children have written to a disk. It shows files that were open only for a moment. */
const readWrittenBytes = (pid: number): number =>
  Number(/^write_bytes: (\d+)/m.exec(readProcFile(`${pid}/io`))?.[1] ?? 0);

/** A deleted file, such as the heartbeat of gunicorn, is shared with nobody. Writes to it cannot be told from other writes of its process. */
const hasPrivateFile = (pid: number): boolean =>
  listOpenFiles(pid).some(({ name }) => /^\/(?!dev\/|memfd:).* \(deleted\)$/.test(name));

/** The last octal digit of the flags is 1 or 2 if a file is open for writing. */
const mayChange = ({ pid, descriptor }: { pid: number; descriptor: string }): boolean =>
  /^flags:\s*\d*[12]$|^lock:/m.test(readProcFile(`${pid}/fdinfo/${descriptor}`));

function findSharedPort(names: readonly string[], { givenPorts, fixedPorts }: FootprintTargets): string | undefined {
  const open = listFamily(process.pid).flatMap(listOpenFiles);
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

/** /proc does not show the other end of a Unix socket, so this asks `ss` of iproute2. Without it, no such server is seen. */
async function findUnixServer(ofWorkers: ReadonlySet<string>): Promise<string | undefined> {
  const table = await new Promise<string>((resolve) => execFile("ss", ["--unix", "--all"], (_, text) => resolve(text)));
  const named = [...table.matchAll(/^u_\S+ +\S+ +\d+ +\d+ +([^*\s].*?) (\d+) +\* (\d+)/gm)];
  const used = named.find(([, , ...inodes]) => inodes.some((inode) => ofWorkers.has(`socket:[${inode}]`)));
  return used && `uses the socket ${used[1]}`;
}
