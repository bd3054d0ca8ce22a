import type { CommandFaultName } from "../contracts/command-fault.ts";

export interface DefaultFault {
  /** The equivalent faults in a virtual-time search. Absent if only real runs have this fault. */
  inSearch?: readonly CommandFaultName[];
  /** True if the fault affects only Redis. */
  isRedisOnly?: true;
  /** True if only some setups have it. Unless the user names it, a real run reports its failures as not guaranteed, and the search leaves it out. */
  isRare?: true;
}

/** Do not reorder: the order determines which faults a seed selects. */
const table = {
  // The `redis-kill` of the search keeps the keys, so it is only an outage.
  refuse: { inSearch: ["redis-kill"] },
  "reset-handshake": { inSearch: ["reset-handshake", "close-handshake"] },
  "redis-restart": { inSearch: ["redis-restart"], isRedisOnly: true },
  "postgres-restart": { inSearch: ["postgres-restart", "postgres-close", "postgres-cancel", "postgres-conflict"] },
  "drop-idle": {},
  "delay-request": { inSearch: ["delay-request"] },
  "receiver-hang": { inSearch: ["delay-reply"] },
  "managed-failover(old=closed)": { inSearch: ["managed-failover-closed"], isRedisOnly: true },
  "managed-failover": { inSearch: ["managed-failover"], isRedisOnly: true, isRare: true },
  "redis-failover": { isRedisOnly: true },
  "redis-reshard": { isRedisOnly: true },
  // In a real run, `redis-kill` loses all data.
  "redis-kill": { isRedisOnly: true, isRare: true },
  "worker-clock": { inSearch: ["worker-clock"] },
  "worker-terminate": { inSearch: ["worker-terminate"] },
  "worker-stop": { inSearch: ["worker-stop"] },
  "worker-kill": { inSearch: ["worker-kill"] },
  reset: { inSearch: ["reset", "lose-reply"] },
  partition: { inSearch: ["partition", "delay-reply"] },
  "redis-pause": { isRedisOnly: true },
  // Redelivery has its own search instead of a trial.
  redeliver: {},
} satisfies Record<string, DefaultFault>;

export type DefaultFaultName = keyof typeof table;

/** The default faults, as `--only-faults` and `--skip-faults` name them. */
export const DEFAULT_FAULTS = Object.keys(table) as [DefaultFaultName, ...DefaultFaultName[]];

export const lookUpFault = (name: string): DefaultFault => table[name as DefaultFaultName] ?? {};

/** The default faults that include this search fault. */
export const listFaultsWith = (part: string): DefaultFaultName[] =>
  DEFAULT_FAULTS.filter((name) => lookUpFault(name).inSearch?.some((other) => other === part));
