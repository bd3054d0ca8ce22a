import type { VirtualNetwork } from "../net/network.ts";
import type { VirtualTime } from "./virtual-time.ts";

/** The replacements for the clocks, the network and the random numbers of a thread. */
export interface Simulation {
  time: VirtualTime;
  network: VirtualNetwork;
  /** Replaces `Math.random`: returns a seeded number in [0, 1). */
  random(): number;
  /** A separate random source for `node:crypto`. Defaults to `random`. */
  randomForBytes?(): number;
  /** The host names, besides `localhost`, that `dns.lookup` resolves to loopback. */
  localNames?: ReadonlySet<string>;
  /** The external host names that `dns.lookup` resolves because they have a stub. */
  stubHosts?: ReadonlySet<string>;
}

let current: Simulation | undefined;

/** Selects the simulation that this thread's patched clocks, timers and sockets use. */
export function setSimulation(next: Simulation): void {
  current = next;
}

export function currentSimulation(): Simulation {
  if (!current) throw new Error("Simulation code ran before a simulation was started");
  return current;
}
