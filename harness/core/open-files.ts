// Reads processes' open files from /proc. Read errors are expected, because a process may exit at any time or belong to
// another user.

import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { tryOr } from "./try-or.ts";

export interface TcpSocket {
  /** The socket's link target in /proc/PID/fd, such as `socket:[1234]`. */
  name: string;
  localPort: number;
  /** The peer's port, or 0 for a listening socket. */
  remotePort: number;
}

export function listTcpSockets(protocol: "tcp" | "tcp6"): TcpSocket[] {
  const portOf = (address = "") => Number.parseInt(address.slice(-4), 16);
  const [, ...lines] = readProcFile(`net/${protocol}`).trim().split("\n");
  const rows = lines.map((line) => line.trim().split(/\s+/));
  return rows.flatMap(([, local, remote, , , , , , , inode]) =>
    // Skip closed sockets, which /proc lists with inode 0.
    inode === "0" ? [] : { name: `socket:[${inode}]`, localPort: portOf(local), remotePort: portOf(remote) },
  );
}

/** The TCP ports on which these processes listen. */
export function listListeningPorts(pids: readonly number[]): number[] {
  const open = new Set(pids.flatMap((pid) => listOpenFiles(pid).map(({ name }) => name)));
  const sockets = [...listTcpSockets("tcp"), ...listTcpSockets("tcp6")];
  const listening = sockets.filter(({ name, remotePort }) => remotePort === 0 && open.has(name));
  return [...new Set(listening.map(({ localPort }) => localPort))];
}

/** Lists a process's open file descriptors. `name` is a path, or has a form such as `socket:[1234]`. */
export const listOpenFiles = (pid: number | string): { descriptor: string; name: string }[] =>
  tryOr(() => readdirSync(`/proc/${pid}/fd`), []).flatMap((descriptor) => {
    const name = tryOr(() => readlinkSync(`/proc/${pid}/fd/${descriptor}`), undefined);
    return name === undefined ? [] : { descriptor, name };
  });

/** Reads a file under /proc. Returns "" if it is unreadable. */
export const readProcFile = (path: string): string => tryOr(() => readFileSync(`/proc/${path}`, "utf8"), "");
