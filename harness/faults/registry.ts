import type { NeededCommand } from "../redis/topologies/external.ts";
import type { FaultDefinition } from "./fault.ts";
import { networkFaults } from "./proxy/network/registry.ts";
import { clockFaults } from "./redis/clocks.ts";
import { lostKeyFaults } from "./redis/lost-keys.ts";
import { refusalFaults } from "./redis/refusals.ts";
import { redisReshard } from "./redis/reshard.ts";
import { restartFaults } from "./redis/restarts.ts";
import { redisPause, stallFaults } from "./redis/stalls.ts";
import { workerBlock, workerClock, workerKill, workerSlow, workerStop, workerTerminate } from "./worker-faults.ts";

/**
 * The faults that act on Redis servers. `harness/simulation/servers/server-faults.ts` defines how each is simulated.
 */
export const serverFaults = {
  "redis-pause": redisPause,
  ...restartFaults,
  "redis-reshard": redisReshard,
  ...clockFaults,
  ...stallFaults,
  ...lostKeyFaults,
  ...refusalFaults,
} satisfies Record<string, FaultDefinition>;

export type ServerFaultName = keyof typeof serverFaults;

/** Every fault, in the order in which it is listed: network, Redis, workers. */
export const faultRegistry: readonly FaultDefinition[] = [
  ...networkFaults,
  ...Object.values(serverFaults),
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
  Object.values(serverFaults).flatMap(({ name, needsCommand: words }) =>
    words && faults.some((fault) => fault.name === name) ? { by: `the fault ${name}`, words } : [],
  );
