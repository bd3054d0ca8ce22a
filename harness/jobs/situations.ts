// The table of situations: everything that the test of jobs does to a program. The plan, `--dry-run`, `--only-faults`,
// the titles of findings, the report and the reference all come from it. Its keys are the names of the default faults.
import { COMMAND_FAULTS, type CommandFaultName, SEARCH_FAULTS } from "../contracts/search-faults.ts";

/**
 * `stepped` puts one job through a situation step by step, and compares it with control runs. `timed` injects a fault
 * while many jobs run.
 */
export type Runner = "stepped" | "timed";

export interface Situation {
  /** The situation as a clause. It completes a title, as in "A job is lost if its worker crashes". */
  when: string;
  /** The runners that can bring the situation about on real processes. By default, only `timed` can. */
  runners?: readonly Runner[];
  /** True if the situation is a stub's fault, or is judged by the calls that stubs receive. */
  needsStubs?: true;
  /** True if `--virtual` tests the situation, with the search's fault of the same name. */
  isSimulated?: true;
  isRedisOnly?: true;
  /**
   * True if only some production setups have the situation. Unless the user names it, harm in it is UNKNOWN, and
   * simulations skip it.
   */
  isRare?: true;
}

const onlySimulated = (when: string): Situation => ({ when, runners: [], isSimulated: true });

/** Do not reorder the rows: their order determines which faults a seed selects. */
const SITUATIONS = {
  refuse: { when: "its servers refuse connections", isSimulated: true },
  "reset-handshake": { when: "new connections are reset", isSimulated: true },
  "close-handshake": onlySimulated("new connections are closed"),
  "redis-restart": { when: "Redis restarts", isSimulated: true, isRedisOnly: true },
  "postgres-restart": {
    when: "PostgreSQL restarts",
    isSimulated: true,
  },
  "postgres-close": onlySimulated("PostgreSQL closes a connection"),
  "postgres-cancel": onlySimulated("PostgreSQL cancels a statement"),
  "postgres-conflict": onlySimulated("a statement has a serialization failure"),
  "drop-idle": { when: "idle connections are reset" },
  "delay-request": { when: "a command arrives late", isSimulated: true },
  "receiver-hang": { when: "the receiver of its effect hangs" },
  "delay-reply": onlySimulated("a reply arrives late"),
  "managed-failover(old=closed)": {
    when: "Redis fails over and closes its connections",
    isSimulated: true,
    isRedisOnly: true,
  },
  "managed-failover": {
    when: "Redis fails over and keeps its connections",
    isSimulated: true,
    isRedisOnly: true,
    isRare: true,
  },
  "redis-failover": { when: "a Redis primary dies", isRedisOnly: true },
  "redis-reshard": { when: "the cluster moves slots", isRedisOnly: true },
  // Killing a real Redis loses all its data, which happens only in deployments without persistence.
  "redis-kill": { when: "Redis restarts without its data", isRedisOnly: true, isRare: true },
  "worker-clock": { when: "a worker's clock is wrong", isSimulated: true },
  "worker-terminate": {
    when: "its worker gets SIGTERM",
    runners: ["stepped", "timed"],
    isSimulated: true,
  },
  "worker-stop": { when: "its worker is paused", isSimulated: true },
  "worker-kill": { when: "its worker crashes", runners: ["stepped", "timed"], isSimulated: true },
  reset: { when: "a connection breaks", isSimulated: true },
  "reset-after-apply": onlySimulated("a connection breaks"),
  partition: { when: "a reply arrives late", isSimulated: true },
  "redis-pause": { when: "Redis hangs", isRedisOnly: true },
  redeliver: { when: "it is delivered twice", runners: ["stepped"] },
  "provider-error": { when: "the provider refuses a call", runners: ["stepped"], needsStubs: true },
  "provider-reply-lost": { when: "the provider's reply is lost", runners: ["stepped"], needsStubs: true },
  "second-job": { when: "a different job runs", runners: ["stepped"], needsStubs: true },
  "provider-slow": { when: "the provider answers late or never", runners: ["stepped"], needsStubs: true },
  "claim-race": { when: "two workers claim it at the same time", runners: ["stepped"] },
} satisfies Record<string, Situation>;

export type DefaultFaultName = keyof typeof SITUATIONS | CommandFaultName;

/** The faults of searches that have no row, and that `--virtual` injects only if the user names them. */
const namedOnly = COMMAND_FAULTS.flatMap((name): [string, Situation][] => {
  const { when } = SEARCH_FAULTS[name];
  return when === undefined ? [] : [[name, { ...onlySimulated(when), isRare: true }]];
});
const situations = new Map<string, Situation>([...Object.entries(SITUATIONS), ...namedOnly]);

/** The names that `--only-faults` and `--skip-faults` take. */
export const DEFAULT_FAULTS = [...situations.keys()] as [DefaultFaultName, ...DefaultFaultName[]];

/** Looks up a row. A fault of the user's own `--faults` may have none, and is then described by its name. */
export const getSituation = (name: string): Situation =>
  situations.get(name) ?? { when: `the fault ${name} is injected` };

export const canRun = (name: string, runner: Runner): boolean =>
  (getSituation(name).runners ?? ["timed"]).includes(runner);

export const REAL_RUN_FAULTS = DEFAULT_FAULTS.filter((name) => canRun(name, "timed") || canRun(name, "stepped"));
export const SIMULATED_FAULTS = DEFAULT_FAULTS.filter((name) => getSituation(name).isSimulated) as CommandFaultName[];
