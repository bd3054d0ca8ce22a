import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { createServer } from "node:net";
import { endsOf, type PlannedFault, parseTargets, type Target, type TargetEnd } from "../../../contracts/fault.ts";

/**
 * The loopback address of a source of connections. The proxy recognises a source by it: each process binds its
 * connections to an address of its own (`localAddress` in clients, `bind-source-addr` in redis-server).
 *
 * `client:1` is 127.0.1.1, `node:1` (as a replica) 127.0.2.1, `sentinel:1` 127.0.3.1. After 254 of a kind the next
 * block follows: `client:255` is 127.1.1.1.
 */
export function sourceAddress(source: string): string {
  const [{ kind, number: index }] = endsOf(source);
  const kindNumber = kinds.indexOf(kind === "worker" ? "client" : kind);
  if (kindNumber < 1 || !(index >= 1 && index <= greatestIndex)) {
    throw new RangeError(
      `${source} is no source of connections: client:N, node:N or sentinel:N, N from 1 to ${greatestIndex}`,
    );
  }
  const block = Math.floor((index - 1) / perBlock);
  return `127.${block}.${kindNumber}.${1 + ((index - 1) % perBlock)}`;
}

/** The source with this address; `other` for all other addresses. */
export function sourceAt(address: string | undefined): string {
  const [first, block, kindNumber, host] = (address ?? "")
    .replace(/^::ffff:/, "")
    .split(".")
    .map(Number);
  const kind = kinds[kindNumber ?? 0];
  if (first !== 127 || !kind || !host || host > perBlock) return "other";
  return `${kind}:${(block ?? 0) * perBlock + host}`;
}

const kinds = ["", "client", "node", "sentinel"];
const perBlock = 254;
const greatestIndex = 256 * perBlock;

/**
 * True if connections can come from each of these loopback addresses. Linux and Windows have all of 127/8. macOS
 * and some containers have only 127.0.0.1, unless someone added others.
 */
export async function canComeFrom(addresses: readonly string[]): Promise<boolean> {
  for (const address of addresses) if (!(await canListenAt(address))) return false;
  return true;
}

function canListenAt(host: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen({ host, port: 0 }, () => server.close(() => resolve(true)));
  });
}

/** Selects links by their source and their node. An absent part stands for any. */
export interface LinkSelector {
  source?: string;
  node?: string | undefined;
}

/**
 * The links of a target. `node:3` is every link to that node, `client:1` every link of that client,
 * `client:1-node:3` one link, `node:2-node:1` that of a replica.
 */
export function linksOf([first, second]: Target): LinkSelector {
  return first.kind === "node" && second === undefined
    ? { node: first.name }
    : { source: sourceName(first), node: second?.name };
}

export const linkSelectors = (targets: readonly string[]): LinkSelector[] => targets.map(endsOf).map(linksOf);

/** The sources on one side of a partition, such as `worker:1+node:2`. */
export const sourcesIn = (side: string): string[] => parseTargets(side).targets.map(([end]) => sourceName(end));

/** The proxy knows `worker:1` as `client:1`. */
const sourceName = ({ name, kind, number }: TargetEnd): string => (kind === "worker" ? `client:${number}` : name);

/** True if one of the selectors selects the link. No selectors at all select every link. */
export function selectsLink(selectors: readonly LinkSelector[], link: { source: string; node: string }): boolean {
  return (
    selectors.length === 0 ||
    selectors.some(({ source = link.source, node = link.node }) => source === link.source && node === link.node)
  );
}

/** True if every link to the node is selected, whatever its source. */
export function selectsWholeNode(selectors: readonly LinkSelector[], wanted: string): boolean {
  return (
    selectors.length === 0 || selectors.some(({ source, node = wanted }) => source === undefined && node === wanted)
  );
}

/**
 * True if the fault is about connections that servers make: of a replica to its primary, of a sentinel to any server.
 */
export function isAboutServerLinks({
  name,
  targets,
  parameters: { a, b },
}: Pick<PlannedFault, "name" | "targets" | "parameters">): boolean {
  // A failover cuts the replication link by itself.
  if (name === "redis-failover") return true;
  const isServer = ([{ kind }]: Target) => kind === "node" || kind === "sentinel";
  if (typeof a === "string" && typeof b === "string")
    return [a, b].every((side) => parseTargets(side).targets.some(isServer));
  return targets.map(endsOf).some((target) => isServer(target) && linksOf(target).source !== undefined);
}

const VARIABLE = "HOLDFAST_SOURCE";

/** The environment by which the proxy knows the programs of a run, where several of them use one port. */
export const sourceEnvironment = (run: string, source: string): Record<string, string> => ({
  [VARIABLE]: `${run} ${source}`,
});

/** The program at the other end of a connection does not belong to the run. */
export const STRANGER = "stranger";

/**
 * The source of a connection to a port that the programs of a run share. The source is read from the environment of the
 * process at the other end. Undefined if the system does not show which process owns a connection, as on macOS.
 */
export function sourceOfProcess({ from, to }: { from: number; to: number }, run: string): string | undefined {
  try {
    const inode = inodeOf(from, to);
    if (inode === undefined) return undefined;
    for (const pid of readdirSync("/proc")) {
      const source = /^\d+$/.test(pid) ? sourceOf(pid, run) : undefined;
      if (source !== undefined && hasOpen(pid, `socket:[${inode}]`)) return source;
    }
    return STRANGER;
  } catch {
    // Not Linux.
    return undefined;
  }
}

/** The inode of the client's end of a connection. */
function inodeOf(from: number, to: number): string | undefined {
  const [fromPort, toPort] = [from, to].map((port) => port.toString(16).toUpperCase().padStart(4, "0"));
  const lines = ["/proc/net/tcp", "/proc/net/tcp6"].flatMap((file) => readFileSync(file, "utf8").split("\n"));
  const fields = lines.map((line) => line.trim().split(/\s+/));
  return fields.find(([, local, remote]) => local?.endsWith(`:${fromPort}`) && remote?.endsWith(`:${toPort}`))?.[9];
}

function sourceOf(pid: string, run: string): string | undefined {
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
