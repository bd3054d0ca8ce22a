import { exists } from "@ioredis/commands";
import calculateSlot from "cluster-key-slot";
import { findKeys } from "./commands.ts";

export const SLOTS = 16_384;

/** The hash slot of a key. If it has a hash tag, as in `{user:1}:cart`, only the tag counts. */
export const keySlot: (key: string) => number = calculateSlot;

/** A command that Redis Cluster would refuse, with two of its keys that are in different slots. */
export interface CrossSlot {
  /** The command's name in upper case, or `MULTI` for a transaction. */
  command: string;
  keys: [string, string];
}

/**
 * Finds two keys for which Redis Cluster would reply CROSSSLOT, if any. Keys that a script uses without declaring them
 * are not seen.
 * @param requests one request, or all requests of a transaction. Each is a command name and its arguments
 */
export function crossSlot(requests: readonly (readonly string[])[]): CrossSlot | undefined {
  const [first, ...others] = requests.flatMap(keysOf);
  if (first === undefined || others.length === 0) return undefined;
  const slot = keySlot(first);
  const other = others.find((key) => keySlot(key) !== slot);
  if (other === undefined) return undefined;
  return { command: requests.length > 1 ? "MULTI" : (requests[0]?.[0] ?? "").toUpperCase(), keys: [first, other] };
}

/** Returns the keys among a request's arguments. An unknown command has none. */
export function keysOf([name = "", ...args]: readonly string[]): string[] {
  return exists(name.toLowerCase()) ? findKeys(name.toUpperCase(), args) : [];
}

export function crossSlotWarning({ command, keys }: CrossSlot): string {
  const [one, other] = keys.map((key) => JSON.stringify(key.length > 80 ? `${key.slice(0, 80)}...` : key));
  return (
    `Redis Cluster would refuse ${command} with CROSSSLOT: the keys ${one} and ${other} are in different hash slots. ` +
    "If you run a cluster, give both keys the same hash tag, as in {name}:a and {name}:b."
  );
}
