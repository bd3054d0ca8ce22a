import { currentSimulation } from "./current-simulation.ts";
import { ORCHESTRATOR } from "./virtual-time.ts";

/** What the replaced functions of Node must know to keep the code under test within its run. */
export interface Confinement {
  /** True: the code that runs now is Holdfast's own, and may do anything. */
  isHarness(): boolean;
  /** Ends the run without a verdict. */
  giveUp(error: Error): void;
  /** True: `dns.lookup` finds this name on this machine. */
  isLocalName(host: string): boolean;
}

/** That of virtual time, unless `confine` is called. */
export const confinement: Confinement = {
  isHarness: () => currentSimulation().time.current.name === ORCHESTRATOR,
  giveUp: (error) => currentSimulation().time.fail(error),
  isLocalName: (host) => currentSimulation().localNames?.has(host) ?? false,
};

export function confine(other: Confinement): void {
  Object.assign(confinement, other);
}
