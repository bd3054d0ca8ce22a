import { currentSimulation } from "../time/current-simulation.ts";
import { ORCHESTRATOR } from "../time/virtual-time.ts";

/** The policy that the patched Node APIs consult, to keep the code under test from reaching outside its run. */
export interface Confinement {
  /** Whether Holdfast's own code is running, which is exempt from all restrictions. */
  isHarness(): boolean;
  /** Ends the run without a verdict. */
  giveUp(error: Error): void;
  /** Whether `dns.lookup` should resolve this host name to loopback. */
  isLocalName(host: string): boolean;
  /** Whether a stub replaces this external host. */
  isStub(host: string): boolean;
  /** Awaits work on another thread, and resumes at a virtual time that does not depend on the work's real duration. */
  awaitRealWork<Value>(work: Promise<Value>): Promise<Value>;
}

/**
 * The active policy for patched Node APIs. It defaults to virtual time, and real processes override it with `confine`.
 */
export const confinement: Confinement = {
  isHarness: () => currentSimulation().time.current.name === ORCHESTRATOR,
  giveUp: (error) => currentSimulation().time.fail(error),
  isLocalName: (host) => currentSimulation().localNames?.has(host) ?? false,
  isStub: (host) => currentSimulation().stubHosts?.has(host) ?? false,
  awaitRealWork: (work) => currentSimulation().time.awaitRealWork(work),
};

/** Overrides the default `confinement`, for a process that runs in real time. */
export function confine(other: Omit<Confinement, "awaitRealWork">): void {
  Object.assign(confinement, other, { awaitRealWork: (work: Promise<unknown>) => work });
}
