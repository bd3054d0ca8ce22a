import type { CommandFaultName } from "../contracts/command-fault.ts";

/** What real runs and virtual time must both know of a default fault. */
export interface DefaultFault {
  /** The faults of the search that stand for it. Absent: only a real run has it. */
  inSearch?: readonly CommandFaultName[];
  /** True: it meets neither PostgreSQL nor the workers. */
  isRedisOnly?: true;
  /** True: only some setups have it. Unless the user names it, a real run reports its failures as limits, and the search leaves it out. */
  isRare?: true;
}

/** The order decides what a seed draws. */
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
  // This one empties Redis, as in the fault language.
  "redis-kill": { isRedisOnly: true, isRare: true },
  "worker-clock": { inSearch: ["worker-clock"] },
  "worker-terminate": { inSearch: ["worker-terminate"] },
  "worker-stop": { inSearch: ["worker-stop"] },
  "worker-kill": { inSearch: ["worker-kill"] },
  reset: { inSearch: ["reset", "lose-reply"] },
  partition: { inSearch: ["partition", "delay-reply"] },
  "redis-pause": { isRedisOnly: true },
  // This one has no trial. It runs on warm processes.
  redeliver: {},
} satisfies Record<string, DefaultFault>;

export type DefaultFaultName = keyof typeof table;

/** The default faults, as `--only-faults` and `--skip-faults` name them. */
export const DEFAULT_FAULTS = Object.keys(table) as [DefaultFaultName, ...DefaultFaultName[]];

export const lookUpFault = (name: string): DefaultFault => table[name as DefaultFaultName] ?? {};

/** The default faults of which this fault of the search is a part. */
export const listFaultsWith = (part: string): DefaultFaultName[] =>
  DEFAULT_FAULTS.filter((name) => lookUpFault(name).inSearch?.some((other) => other === part));
