import { currentSimulation } from "../time/current-simulation.ts";
import { ORCHESTRATOR } from "../time/virtual-time.ts";

/** What the replaced functions of Node must know to keep the code under test within its run. */
export interface Confinement {
  /** True: the code that runs now is Holdfast's own, and may do anything. */
  isHarness(): boolean;
  /** Ends the run without a verdict. */
  giveUp(error: Error): void;
  /** True: `dns.lookup` finds this name on this machine. */
  isLocalName(host: string): boolean;
  /** True: the run answers for this outside host. */
  isStub(host: string): boolean;
  /** Gives the result of work on another thread, at a moment that does not depend on how long the work takes. */
  awaitRealWork<Value>(work: Promise<Value>): Promise<Value>;
}

/** That of virtual time, unless `confine` is called. */
export const confinement: Confinement = {
  isHarness: () => currentSimulation().time.current.name === ORCHESTRATOR,
  giveUp: (error) => currentSimulation().time.fail(error),
  isLocalName: (host) => currentSimulation().localNames?.has(host) ?? false,
  isStub: (host) => currentSimulation().stubHosts?.has(host) ?? false,
  awaitRealWork: (work) => currentSimulation().time.awaitRealWork(work),
};

/** Puts another confinement in its place, for a process that runs in real time. */
export function confine(other: Omit<Confinement, "awaitRealWork">): void {
  Object.assign(confinement, other, { awaitRealWork: (work: Promise<unknown>) => work });
}
