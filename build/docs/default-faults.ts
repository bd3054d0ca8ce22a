import { type DefaultFaultName, getSituation, REAL_RUN_FAULTS } from "../../harness/jobs/situations.ts";
import { code, table } from "./markdown.ts";

interface Explanation {
  effect: string;
  /** Where the fault happens in production. */
  source: string;
}

const LOCKING = "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html";
const PODS = "https://kubernetes.io/docs/concepts/workloads/pods/pod-termination/";
const SENTINEL = "https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/";

const explanations: Partial<Record<DefaultFaultName, Explanation>> = {
  refuse: {
    effect: "for 30 s, connections are closed and refused",
    source:
      "[the repair of a Memorystore instance](https://docs.cloud.google.com/memorystore/docs/redis/high-availability-for-memorystore-for-redis)",
  },
  "reset-handshake": {
    effect: "for 2 s, new connections are reset at their first bytes",
    source: "[a Redis container that stops](https://github.com/redis/node-redis/pull/3128)",
  },
  "redis-restart": {
    effect: "Redis restarts with its data, but loses its script cache",
    source: "[the script cache is volatile](https://redis.io/docs/latest/develop/programmability/eval-intro/)",
  },
  "postgres-restart": {
    effect: "with `--postgres`: connections end with 57P01; no login for 5 s",
    source: "server upgrades",
  },
  "drop-idle": {
    effect: "idle connections are reset",
    source:
      "[Azure's idle timeout](https://learn.microsoft.com/en-us/azure/azure-cache-for-redis/cache-best-practices-connection)",
  },
  "delay-request": { effect: "a write arrives 700 ms late", source: `[delayed packets](${LOCKING})` },
  "receiver-hang": { effect: "`EFFECTS_URL` hangs for 11 s", source: `[delayed packets](${LOCKING})` },
  "managed-failover(old=closed)": {
    effect: "a write gets `READONLY`, and its connection closes",
    source: "[ElastiCache's default](fault-language.md#failovers)",
  },
  "managed-failover": {
    effect: "open connections stay on the demoted server",
    source: "self-managed failover behind one address",
  },
  "redis-failover": { effect: "with Sentinel or a cluster: a primary dies", source: `[Sentinel](${SENTINEL})` },
  "redis-reshard": {
    effect: "with a cluster: slots move",
    source: "[scaling a cluster](https://redis.io/docs/latest/operate/oss_and_stack/management/scaling/)",
  },
  "redis-kill": { effect: "Redis restarts without its data", source: "a server without persistence" },
  "worker-clock": {
    effect: "one wall clock is 2 s ahead. It needs Node.js or libfaketime",
    source: `[clocks that jump](${LOCKING})`,
  },
  "worker-terminate": { effect: "SIGTERM during a job, with 30 s to finish", source: `[every deployment](${PODS})` },
  "worker-stop": {
    effect: "a worker pauses after its last read, until another worker has done the job",
    source: `[process pauses](${LOCKING})`,
  },
  "worker-kill": {
    effect: "a crash at [every step of one job](app.md#worker-crashes), or SIGKILL at chosen moments",
    source: `[the end of the grace period](${PODS})`,
  },
  reset: {
    effect: "the reply that delivers a job is lost",
    source: "[failovers](https://learn.microsoft.com/en-us/azure/azure-cache-for-redis/cache-failover)",
  },
  partition: { effect: "the reply that delivers a job arrives 11 s late", source: `[delayed packets](${LOCKING})` },
  "redis-pause": {
    effect: "Redis hangs until a running job's lock has expired",
    source: `[Sentinel's own test](${SENTINEL})`,
  },
  redeliver: {
    effect: "[a job is delivered twice](app.md#redelivery), at each step and after it finishes",
    source: "[queue timeouts](https://docs.bullmq.io/guide/workers/stalled-jobs)",
  },
  "provider-error": {
    effect:
      "in the [worker test](app.md#the-worker-test), a stub refuses with 503, then with 429, or with SMTP 451, for 2 s and until the attempt ends",
    source: "an overloaded provider",
  },
  "provider-reply-lost": {
    effect: "in the worker test, a stub accepts a call and hangs up",
    source: "a broken connection",
  },
  "provider-slow": {
    effect: "in the worker test, a stub withholds its reply until the worker gives up",
    source: "a provider that hangs",
  },
  "second-job": {
    effect: "in the worker test, a different job runs after the first, and at each step of it and of its producer",
    source: "a busy queue",
  },
  "claim-race": {
    effect: "two workers claim one row at the same time",
    source: "aligned polls",
  },
};

export function defaultFaultsSection(): string {
  const rows = REAL_RUN_FAULTS.map((name) => {
    const { effect, source } = explanations[name]!;
    const { runners = ["timed"], isSimulated, isRare } = getSituation(name);
    const ways = [...runners, isSimulated && "virtual"].filter(Boolean).join(", ");
    return [code(name), ways, effect, isRare ? `only some setups: ${source}` : source];
  });
  return [
    "## Default faults of `harness app`",
    "`harness app` injects these faults by default. Select them by name with `--only-faults` or `--skip-faults`, which take [more names with `--virtual`](commands.md#modes). A [stepped test](app.md#situations) runs one job, and a trial injects one fault while many jobs run.",
    table(["fault", "tested", "effect in a real run", "cause in production"], rows),
  ].join("\n\n");
}
