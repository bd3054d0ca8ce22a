// What processes have open, as Linux shows it in /proc.
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

export interface TcpSocket {
  /** As `listOpenFiles` names it: `socket:[1234]`. */
  name: string;
  localPort: number;
  /** 0: the socket listens. */
  remotePort: number;
}

export function listTcpSockets(protocol: "tcp" | "tcp6"): TcpSocket[] {
  const portOf = (address = "") => Number.parseInt(address.slice(-4), 16);
  const [, ...lines] = readProcFile(`net/${protocol}`).trim().split("\n");
  const rows = lines.map((line) => line.trim().split(/\s+/));
  return rows.flatMap(([, local, remote, , , , , , , inode]) =>
    // A socket that is closed has no inode.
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

/** The `name` of each is a path, or has a form such as `socket:[1234]`. */
export const listOpenFiles = (pid: number | string): { descriptor: string; name: string }[] =>
  (unlessGone(() => readdirSync(`/proc/${pid}/fd`)) ?? []).flatMap((descriptor) => {
    const name = unlessGone(() => readlinkSync(`/proc/${pid}/fd/${descriptor}`));
    return name === undefined ? [] : { descriptor, name };
  });

/** Empty: the file cannot be read. */
export const readProcFile = (path: string): string => unlessGone(() => readFileSync(`/proc/${path}`, "utf8")) ?? "";

/** A process may end at any time, and processes of other users cannot be read. */
function unlessGone<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
