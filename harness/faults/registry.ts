import type { NeededCommand } from "../redis/topologies/external.ts";
import type { FaultDefinition, ProcessFaultDefinition } from "./fault.ts";
import { networkFaults } from "./proxy/network/registry.ts";
import { clockFaults } from "./redis/clocks.ts";
import { lostKeyFaults } from "./redis/lost-keys.ts";
import { refusalFaults } from "./redis/refusals.ts";
import { redisReshard } from "./redis/reshard.ts";
import { restartFaults } from "./redis/restarts.ts";
import { redisPause, stallFaults } from "./redis/stalls.ts";
import { workerBlock, workerClock, workerKill, workerSlow, workerStop, workerTerminate } from "./worker-faults.ts";

/** The faults that act on Redis servers. Their order decides what `random()` draws for a seed. */
export const serverFaults: readonly ProcessFaultDefinition[] = [
  redisPause,
  ...restartFaults,
  redisReshard,
  ...clockFaults,
  ...stallFaults,
  ...lostKeyFaults,
  ...refusalFaults,
];

/** Every fault, in the order in which it is listed: network, Redis, workers. */
export const faultRegistry: readonly FaultDefinition[] = [
  ...networkFaults,
  ...serverFaults,
  workerStop,
  workerBlock,
  workerKill,
  workerTerminate,
  workerClock,
  workerSlow,
];

/** The fault with this name or alias. */
export function faultNamed(name: string): FaultDefinition | undefined {
  return faultRegistry.find((fault) => fault.name === name || fault.aliases?.includes(name));
}

/** Looks up a fault from a validated plan. Unlike `faultNamed`, it throws for an unknown name. */
export function definitionOf(name: string): FaultDefinition {
  const fault = faultNamed(name);
  if (!fault) throw new Error(`there is no fault named ${name}`);
  return fault;
}

/**
 * Lists the Redis commands, such as CONFIG, that an external server must allow so that these faults can be injected.
 */
export const commandsOfFaults = (faults: readonly { name: string }[]): NeededCommand[] =>
  serverFaults.flatMap(({ name, needsCommand: words }) =>
    words && faults.some((fault) => fault.name === name) ? { by: `the fault ${name}`, words } : [],
  );
