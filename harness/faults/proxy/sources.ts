import { endsOf } from "../../contracts/fault.ts";
import { isPortFree } from "../../core/ports.ts";

/**
 * Returns the loopback address by which the proxy recognizes a client, node or sentinel. Each process binds its
 * outgoing connections to its own address, with `localAddress` in clients and `bind-source-addr` in redis-server.
 *
 * `client:1` is 127.0.1.1, `node:1` (as a replica) is 127.0.2.1, and `sentinel:1` is 127.0.3.1. Numbers above 254 carry
 * into the second octet, so `client:255` is 127.1.1.1.
 */
export function sourceAddress(source: string): string {
  const [{ kind, number: index }] = endsOf(source);
  const kindNumber = kinds.indexOf(kind === "worker" ? "client" : kind);
  if (kindNumber < 1 || !(index >= 1 && index <= greatestIndex)) {
    throw new RangeError(
      `${source} is not a valid connection source: use client:N, node:N or sentinel:N, N from 1 to ${greatestIndex}`,
    );
  }
  const block = Math.floor((index - 1) / perBlock);
  return `127.${block}.${kindNumber}.${1 + ((index - 1) % perBlock)}`;
}

/** Whether a target list contains a client or link. Plans may write `worker:1` as an alias of `client:1`. */
export const includesSource = (names: readonly string[], name: string): boolean =>
  names.includes(name) || names.includes(name.replace("client:", "worker:"));

/** The source name for connections whose IP address identifies no client, node or sentinel. */
export const UNKNOWN_SOURCE = "other";

/** Maps a loopback address back to its source name, such as 127.0.1.2 to `client:2`. */
export function sourceAt(address: string | undefined): string {
  const [first, block, kindNumber, host] = (address ?? "")
    .replace(/^::ffff:/, "")
    .split(".")
    .map(Number);
  const kind = kinds[kindNumber ?? 0];
  if (first !== 127 || !kind || !host || host > perBlock) return UNKNOWN_SOURCE;
  return `${kind}:${(block ?? 0) * perBlock + host}`;
}

const kinds = ["", "client", "node", "sentinel"];
const perBlock = 254;
const greatestIndex = 256 * perBlock;

/**
 * True if connections can come from each of these loopback addresses. Linux and Windows have all of 127/8. macOS
 * and some containers have only 127.0.0.1, unless someone added others.
 */
export async function canBindAddresses(addresses: readonly string[]): Promise<boolean> {
  for (const address of addresses) if (!(await isPortFree(address))) return false;
  return true;
}
