import type { VirtualNetwork } from "../net/network.ts";
import type { VirtualTime } from "./virtual-time.ts";

/** The replacements for the clocks, the network and the random numbers of a thread. */
export interface Simulation {
  time: VirtualTime;
  network: VirtualNetwork;
  /** From 0 to 1, 1 excluded. */
  random(): number;
  /** The same for `node:crypto`. Default: `random`. */
  randomForBytes?(): number;
  /** The names that `dns.lookup` finds on this machine, beside `localhost`. */
  localNames?: ReadonlySet<string>;
  /** The outside hosts that it finds, because they have a stand-in. */
  stubHosts?: ReadonlySet<string>;
}

let current: Simulation | undefined;

/** From now on the code of this thread runs in this simulation. */
export function setSimulation(next: Simulation): void {
  current = next;
}

export function currentSimulation(): Simulation {
  if (!current) throw new Error("Simulation code ran before a simulation was started");
  return current;
}
