import type { FaultDefinition } from "../faults/fault.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";

/** The servers of one `testRedis`, of either kind. */
export interface Servers {
  kind: "real" | "simulated";
  version: string;
  /** Where clients find `node:1`, `node:2`, ... */
  addresses: readonly { host: string; port: number }[];
  sentinel?: { name: string; sentinels: { host: string; port: number }[] } | undefined;
  /** It is made on the first call where that saves time at the start. */
  topology(): Promise<RunningTopology>;
  /** The fault as these servers can do it. Undefined: they cannot. */
  definitionOf(fault: FaultDefinition): FaultDefinition | undefined;
  /** The commands that clients have sent, and that these servers lack. */
  gaps: string[];
  /** Undoes what clients have changed with CONFIG SET and ACL. */
  restoreSettings(): Promise<void>;
  close(): Promise<void>;
}
