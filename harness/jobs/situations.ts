// The table of situations: everything that the test of jobs does to a program. The plan, `--dry-run`, `--only-faults`, the titles of
// findings, the report and the reference all come from it. Its keys are the names of the default faults.
import type { CommandFaultName } from "../contracts/search-faults.ts";

/** `stepped` puts one job through a situation step by step, and compares it with control runs. `timed` injects a fault while many jobs run. */
export type Runner = "stepped" | "timed";

export interface Situation {
  /** The situation as a clause. It completes a title, as in "A job is lost if its worker crashes". */
  when: string;
  /** The runners that can bring the situation about on real processes. By default, only `timed` can. */
  runners?: readonly Runner[];
  /** True if the situation is a stub's fault, or is judged by the calls that stubs receive. */
  needsStubs?: true;
  /** The simulated faults that bring the situation about under `--virtual`. Absent if it needs real processes. */
  inSearch?: readonly CommandFaultName[];
  isRedisOnly?: true;
  /** True if only some production setups have the situation. Unless the user names it, harm in it is UNKNOWN, and simulations skip it. */
  isRare?: true;
}

/** Do not reorder the rows: their order determines which faults a seed selects. */
const SITUATIONS = {
  // Refused connections are simulated with `redis-kill`, because the simulated Redis keeps its data while it is down.
  refuse: { when: "its servers refuse connections", inSearch: ["redis-kill"] },
  "reset-handshake": { when: "new connections are reset", inSearch: ["reset-handshake", "close-handshake"] },
  "redis-restart": { when: "Redis restarts", inSearch: ["redis-restart"], isRedisOnly: true },
  "postgres-restart": {
    when: "PostgreSQL restarts or aborts a statement",
    inSearch: ["postgres-restart", "postgres-close", "postgres-cancel", "postgres-conflict"],
  },
  "drop-idle": { when: "idle connections are reset" },
  "delay-request": { when: "a command arrives late", inSearch: ["delay-request"] },
  "receiver-hang": { when: "the receiver of its effect hangs", inSearch: ["delay-reply"] },
  "managed-failover(old=closed)": {
    when: "Redis fails over and closes its connections",
    inSearch: ["managed-failover-closed"],
    isRedisOnly: true,
  },
  "managed-failover": {
    when: "Redis fails over and keeps its connections",
    inSearch: ["managed-failover"],
    isRedisOnly: true,
    isRare: true,
  },
  "redis-failover": { when: "a Redis primary dies", isRedisOnly: true },
  "redis-reshard": { when: "the cluster moves slots", isRedisOnly: true },
  // Killing a real Redis loses all its data, which happens only in deployments without persistence.
  "redis-kill": { when: "Redis restarts without its data", isRedisOnly: true, isRare: true },
  "worker-clock": { when: "a worker's clock is wrong", inSearch: ["worker-clock"] },
  "worker-terminate": {
    when: "its worker gets SIGTERM",
    runners: ["stepped", "timed"],
    inSearch: ["worker-terminate"],
  },
  "worker-stop": { when: "its worker is paused", inSearch: ["worker-stop"] },
  "worker-kill": { when: "its worker crashes", runners: ["stepped", "timed"], inSearch: ["worker-kill"] },
  reset: { when: "a connection breaks", inSearch: ["reset", "lose-reply"] },
  partition: { when: "a reply arrives late", inSearch: ["partition", "delay-reply"] },
  "redis-pause": { when: "Redis hangs", isRedisOnly: true },
  redeliver: { when: "it is delivered twice", runners: ["stepped"] },
  "provider-error": { when: "the provider refuses a call", runners: ["stepped"], needsStubs: true },
  "provider-reply-lost": { when: "the provider's reply is lost", runners: ["stepped"], needsStubs: true },
  "second-job": { when: "a different job runs", runners: ["stepped"], needsStubs: true },
  "provider-slow": { when: "the provider answers late or never", runners: ["stepped"], needsStubs: true },
  "claim-race": { when: "two workers claim it at the same time", runners: ["stepped"] },
} satisfies Record<string, Situation>;

export type DefaultFaultName = keyof typeof SITUATIONS;

/** The names that `--only-faults` and `--skip-faults` take. */
export const DEFAULT_FAULTS = Object.keys(SITUATIONS) as [DefaultFaultName, ...DefaultFaultName[]];

/** Looks up a row. A fault of the user's own `--faults` may have none, and is then described by its name. */
export const getSituation = (name: string): Situation =>
  Object.hasOwn(SITUATIONS, name) ? SITUATIONS[name as DefaultFaultName] : { when: `the fault ${name} is injected` };

export const canRun = (name: string, runner: Runner): boolean =>
  (getSituation(name).runners ?? ["timed"]).includes(runner);

/** Lists the default faults that are implemented with the given virtual-time fault. */
export const listDefaultFaultsImplementedBy = (part: string): DefaultFaultName[] =>
  DEFAULT_FAULTS.filter((name) => getSituation(name).inSearch?.some((other) => other === part));
