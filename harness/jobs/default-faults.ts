import type { CommandFaultName } from "../contracts/search-faults.ts";

export interface FaultSettings {
  /** The simulated faults that implement this fault under `--virtual`. Absent if it can be injected only into real processes. */
  inSearch?: readonly CommandFaultName[];
  isRedisOnly?: true;
  /** True if only some production setups can have this fault. Unless the user selects it, its failures do not fail a real run, and simulations skip it. */
  isRare?: true;
}

/** Where and how each default fault is used. Do not reorder: the order determines which faults a seed selects. */
const SETTINGS_BY_FAULT = {
  // Refused connections are simulated with `redis-kill`, because the simulated Redis keeps its data while it is down.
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
  // Killing a real Redis loses all its data, which happens only in deployments without persistence.
  "redis-kill": { isRedisOnly: true, isRare: true },
  "worker-clock": { inSearch: ["worker-clock"] },
  "worker-terminate": { inSearch: ["worker-terminate"] },
  "worker-stop": { inSearch: ["worker-stop"] },
  "worker-kill": { inSearch: ["worker-kill"] },
  reset: { inSearch: ["reset", "lose-reply"] },
  partition: { inSearch: ["partition", "delay-reply"] },
  "redis-pause": { isRedisOnly: true },
  // Delivering a job twice is tested by separate code in `races/`, so this entry only registers the fault's name.
  redeliver: {},
  // Only the worker test has these, because they need its stubs.
  "provider-error": {},
  "provider-reply-lost": {},
} satisfies Record<string, FaultSettings>;

export type DefaultFaultName = keyof typeof SETTINGS_BY_FAULT;

/** The default faults, as `--only-faults` and `--skip-faults` name them. */
export const DEFAULT_FAULTS = Object.keys(SETTINGS_BY_FAULT) as [DefaultFaultName, ...DefaultFaultName[]];

export const getFaultSettings = (name: string): FaultSettings => SETTINGS_BY_FAULT[name as DefaultFaultName] ?? {};

/** Lists the default faults that are implemented with the given virtual-time fault. */
export const listDefaultFaultsImplementedBy = (part: string): DefaultFaultName[] =>
  DEFAULT_FAULTS.filter((name) => getFaultSettings(name).inSearch?.some((other) => other === part));
