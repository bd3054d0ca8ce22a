import type { NeededCommand } from "../../redis/topologies/external.ts";

const CONFIG = ["CONFIG", "GET", "maxmemory"] as const;

/** Hosting providers turn these commands off. Each is asked in a form that changes nothing. */
const PROBES = new Map<string, NeededCommand["words"]>([
  ["redis-sleep", ["DEBUG", "SLEEP", "0"]],
  ["redis-oom", CONFIG],
  ["redis-maxclients", CONFIG],
]);

/** The commands that these faults need of a server of the user. */
export const commandsOfFaults = (faults: readonly { name: string }[]): NeededCommand[] =>
  [...PROBES]
    .filter(([fault]) => faults.some(({ name }) => name === fault))
    .map(([fault, words]) => ({ by: `the fault ${fault}`, words }));
