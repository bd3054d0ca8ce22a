// Reads process details from /proc. Results are empty outside Linux, and for processes that have exited.
import { readdirSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { listOpenFiles, listTcpSockets } from "../open-files.ts";
import { tryOr } from "../try-or.ts";

/** Selects the processes that have a TCP socket. */
export function filterPidsWithTcpSockets(pids: readonly number[]): number[] {
  const sockets = new Set([...listTcpSockets("tcp"), ...listTcpSockets("tcp6")].map(({ name }) => name));
  return pids.filter((pid) => listOpenFiles(pid).some(({ name }) => sockets.has(name)));
}

/**
 * Whether all of a process's timers run on one thread. Node has further threads, but its timers are in the event loop.
 */
export const hasOneTimerThread = (pid: number): boolean =>
  findExecutable(pid).some((file) => /^node(js)?$/.test(basename(file))) ||
  tryOr(() => readdirSync(`/proc/${pid}/task`).length === 1, false);

export function findExecutable(pid: number): string[] {
  return tryOr(() => [readlinkSync(`/proc/${pid}/exe`)], []);
}
