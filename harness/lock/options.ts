import {
  durationParser,
  flag,
  flagName,
  hostPortParser,
  httpUrlParser,
  integerParser,
  isSetByUser,
  listOption,
  type OptionOrigin,
  type OptionValueParser,
  type OptionValues,
  oneOf,
  option,
  type Preset,
  redisUrlParser,
  secretTokenParser,
  seedParser,
  stringParser,
} from "../core/config/option.ts";
import { formatDurationMs, formatRate, parseDurationMs } from "../core/config/units.ts";
import { invalidOptionsError } from "../core/errors.ts";
import { DEFAULT_SIZES, extraPauseMs, SIZE_NAMES } from "../faults/profiles.ts";
import { redisBinOption } from "../redis/options.ts";
import { topologyNames } from "../redis/topologies/shapes.ts";
import { isSweepOfLoad, isSweepOfServers, isSweptUnderFaults } from "../results/lock-schema.ts";
import { OPTIONAL_LOCK_TESTS } from "../results/lock-tests.ts";
import { assertionParser } from "./assertions/assertion.ts";
import { type JobTimeOption, longestJobMs, parseJobTime } from "./plan/job-time.ts";
import { countParallelKeys, formatKeys, isZipf, parseKeys } from "./plan/keys.ts";
import { parseArrivals } from "./plan/recording.ts";
import { findStages, parseRateOption } from "./plan/stages.ts";
import { MAX_CONCURRENCY, MAX_WORKERS, suggestSweepForList, sweepOptionType } from "./sweep/option.ts";

const load = "Load";
const lock = "Lock";
const queue = "Queue";
const trouble = "Faults";
const servers = "Redis";
const hosts = "Other hosts";

const jobTime: OptionValueParser<JobTimeOption> = { argument: "DISTRIBUTION", parse: parseJobTime };

const listenAddress: OptionValueParser<{ host: string; port: number }> = {
  argument: "[HOST:]PORT",
  parse: (written) =>
    written.includes(":")
      ? hostPortParser.parse(written)
      : { host: "127.0.0.1", port: integerParser({ min: 0, max: 65_535 }).parse(written) },
};

/** The size of a fault in ms. It may be 0. */
const faultSize = (options: { signed?: boolean } = {}): OptionValueParser<number> => ({
  argument: "DURATION",
  parse: (written) => parseDurationMs(written, options),
});

const DEFAULT_DURATION_MS = 15_000;
export const LONGEST_RUN_MS = 366 * 86_400_000;

export const HOT_KEY_DEFAULTS = { holdMs: 2, retryAfterMs: 10 } as const;

/** The token with which a host joins a run. The run prints it, and `harness worker` needs it. */
export const joinTokenOption = option({
  group: hosts,
  type: secretTokenParser,
  whenAbsent: "random, and printed",
  summary:
    "Secret token that other hosts need to join the run. Prefer HARNESS_JOIN_TOKEN, because other users can see command lines",
});

export const lockPresets = [
  {
    name: "incident",
    summary: "5 workers, and a Redis that does not answer for 2 s. Several workers get the same job",
    // With a visibility timeout of 2 s, a job of 5 s is delivered after 0, 2 and 4 s, to three workers.
    values: {
      workers: ["5"],
      job: ["email"],
      jobTime: ["lognormal(p50=1s, p99=6s, max=5s)"],
      rate: ["600/min"],
      faults: ["incident"],
      // Put the job queue on the lock's Redis server, so that the Redis pause affects both.
      queueOn: ["lock"],
    },
  },
] as const satisfies readonly Preset[];

/** Options of `harness lock`. A key is written like this in the configuration file, and in kebab case as a flag. */
export const lockOptions = {
  workers: option({
    group: load,
    type: suggestSweepForList("workers", integerParser({ max: MAX_WORKERS })),
    default: "4",
    summary: "Number of worker processes",
  }),
  rate: option({
    group: load,
    type: { argument: "RATE", parse: parseRateOption },
    default: "1200/min",
    examples: ["20/s", "max", "'20/s for 1min, 200/s for 10s'"],
    summary:
      "Job arrival rate, per minute unless a unit is given, or stages of rates. max: as fast as possible, which measures only performance",
  }),
  duration: option({
    group: load,
    type: durationParser(LONGEST_RUN_MS),
    default: formatDurationMs(DEFAULT_DURATION_MS),
    examples: ["1min", "72h"],
    summary:
      "Total duration of the load for each lock, at most 366d. From 2min, it is split into rounds that are judged as they end",
  }),
  bail: flag({ group: load, summary: "Stop a long real run at its first failure, or once it misses a limit" }),
  rounds: option({
    group: load,
    type: integerParser({ max: 10_000 }),
    default: "3",
    summary: "Number of rounds. In each round, the jobs run once with each lock and once without",
  }),
  arrivals: option({
    group: load,
    type: { argument: "ARRIVALS", parse: parseArrivals },
    default: "poisson",
    examples: ["constant", "'recorded(jobs.csv)'"],
    summary: "Jobs arrive at random times (poisson), at equal intervals (constant), or as in a log of jobs",
  }),
  keys: option({
    group: load,
    type: suggestSweepForList("keys", { argument: "N", parse: parseKeys }),
    default: "per-job",
    examples: ["8", "'zipf(1000)'"],
    summary:
      "Number of keys that the jobs share. The value per-job gives each job its own key. With --rate max, workers compete for the keys",
  }),
  hold: option({
    group: load,
    type: durationParser(),
    whenAbsent: `${HOT_KEY_DEFAULTS.holdMs}ms`,
    summary: "With --rate max --keys N: how long a worker holds a key",
  }),
  retryAfter: option({
    group: load,
    type: durationParser(),
    whenAbsent: `${HOT_KEY_DEFAULTS.retryAfterMs}ms`,
    summary: "With --keys N and --rate max or --sweep rate: the mean pause before a refused worker asks again",
  }),
  sweep: option({
    group: load,
    type: sweepOptionType,
    examples: ["ttl", "rate", "workers=1,2,4,8", "topology=sentinel,cluster"],
    summary:
      "Repeat the run for each value of an option. Without values, find the shortest safe TTL, or the highest sustained rate",
  }),
  job: option({ group: load, type: stringParser("NAME|FILE"), default: "webhook", summary: "What a job does" }),
  jobTime: option({
    group: load,
    type: jobTime,
    default: "lognormal(p50=650ms, p99=4s, max=3s)",
    examples: ["3s", "5s-40s", "recorded(job-times.txt)"],
    summary:
      "How long jobs take: a duration, a range or a distribution. A lognormal one is capped at max, which may be below its p99",
  }),

  lock: listOption({
    group: lock,
    type: stringParser("NAME|FILE"),
    default: ["set-nx"],
    examples: ["set-nx", "./my-lock.ts", "my-lock.ts(retries=3)", "./lock.py"],
    summary: "The lock to test: a name, a module of your own, or a file in Python, Ruby or PHP",
  }),
  call: option({
    group: lock,
    type: stringParser("CALL"),
    whenAbsent: "the module is an adapter",
    examples: ["'withLock(name, ttlMs, work)'", "'token = acquire(name, ttlSeconds); release(name, token)'"],
    summary:
      "How to call your lock, as a call expression that can use the placeholders name, ttlMs, ttlSeconds, work, token and redis",
  }),
  renews: flag({
    group: lock,
    summary:
      "Declare that the lock (with --call, or in another language) renews its key while a job runs. The test then fails if the lock is never renewed",
  }),
  check: listOption({
    variable: "HARNESS_CHECK_FILE",
    group: lock,
    type: stringParser("FILE"),
    examples: ["./my-check.ts"],
    summary: "A module with checks of your own. Each is reported as an additional property",
  }),
  assert: listOption({
    group: lock,
    type: assertionParser,
    split: false,
    examples: ["'acquire.p99<5ms'", "'acquire.roundTrips<=1'"],
    summary:
      "Fail unless a figure stays within this limit. With --sweep rate, find the highest rate that keeps every limit",
  }),
  skipTests: listOption({
    group: lock,
    type: { ...oneOf(...OPTIONAL_LOCK_TESTS, "benchmarks"), argument: "TEST" },
    examples: ["benchmarks", "trials,search"],
    summary:
      "Skip these tests: plain-handler, trials, search, leaks, latency, throughput, or benchmarks for the last two",
  }),
  control: flag({
    group: lock,
    default: "true",
    summary: "Skip the baseline without a lock, the trials and the search. The run can then fail, but cannot pass",
  }),
  ttl: option({
    group: lock,
    type: suggestSweepForList("ttl", durationParser()),
    default: "15s",
    summary: "The lock's TTL (its lease): Redis deletes the key after this time",
  }),
  renewEvery: option({
    group: lock,
    type: durationParser(),
    whenAbsent: "never",
    examples: ["2s"],
    summary:
      "How often a worker renews the lock. Only for locks that have an extend method, and do not renew themselves",
  }),
  commandTimeout: option({
    group: lock,
    type: durationParser(),
    whenAbsent: "the Redis client's default, often none",
    summary: "Timeout for each Redis command that the lock sends",
  }),
  fencing: option({
    group: lock,
    type: oneOf("on", "off"),
    default: "on",
    summary: "on: writes with an outdated fencing token are rejected. off: such writes are accepted, but counted",
  }),

  queue: option({
    group: queue,
    type: stringParser("NAME"),
    default: "streams",
    summary: "The queue that delivers the jobs",
  }),
  queueOn: option({
    group: queue,
    type: oneOf("lock", "own"),
    whenAbsent:
      "lock if there is one server and the faults only add latency, pause Redis or hit workers at fixed times; otherwise own",
    summary: "own: the queue has a separate server without faults. lock: the queue shares the lock's server",
  }),
  visibility: option({
    group: queue,
    type: durationParser(),
    default: "2s",
    summary: "Visibility timeout: if a job is not acknowledged in this time, the queue delivers it again",
  }),
  claimInterval: option({
    group: queue,
    type: durationParser(),
    whenAbsent: "a tenth of the visibility timeout",
    summary: "How often a worker looks for jobs whose visibility timeout has passed",
  }),
  concurrency: option({
    group: queue,
    type: suggestSweepForList("concurrency", integerParser({ max: MAX_CONCURRENCY })),
    default: "16",
    summary: "How many jobs a worker does at the same time. With --rate max --keys N, the default is 1",
  }),
  ack: option({
    group: queue,
    type: oneOf("inside", "after"),
    default: "inside",
    summary:
      "inside: while it holds the lock, a worker checks that the job is still pending, and acknowledges it. after: it skips that check, and releases first. With --queue bullmq, the default is a done marker",
  }),
  onSkip: option({
    group: queue,
    type: oneOf("leave", "drop"),
    default: "leave",
    summary:
      "What to do with a job if the lock is refused. leave: the queue delivers the job again. drop: the worker acknowledges it",
  }),

  jitter: option({
    group: trouble,
    type: faultSize(),
    whenAbsent: formatDurationMs(DEFAULT_SIZES.jitter),
    examples: ["50ms", "0"],
    summary: "Network jitter: the p99 of the delay added to Redis replies. 0: no jitter",
  }),
  pause: option({
    group: trouble,
    type: faultSize(),
    whenAbsent: formatDurationMs(DEFAULT_SIZES.pause),
    examples: ["500ms", "0"],
    summary: "How long Redis pauses. A longer pause makes the default --duration longer. 0: no pause",
  }),
  clockOffset: option({
    group: trouble,
    type: faultSize({ signed: true }),
    whenAbsent: formatDurationMs(DEFAULT_SIZES.clockOffset),
    examples: ["5min", "-5s", "0"],
    summary: "Offset of one worker's clock; a negative value sets it behind. 0: no offset",
  }),
  faults: listOption({
    group: trouble,
    type: stringParser("PLAN|PROFILE|FILE"),
    split: false,
    whenAbsent: "default; none for --rate max",
    examples: ["none", "redis-pause(at=1s, for=2s), worker-stop(on=grant, nth=3, for=1.5s)", "plan.yaml"],
    summary:
      "The faults to inject in the rounds: a profile, faults with parameters, or a YAML or JSON file. none: measure only performance",
  }),
  trace: option({
    group: trouble,
    type: oneOf("auto", "on", "off"),
    default: "auto",
    summary:
      "Record the lock's Redis commands. auto: only in runs with faults; with --redis, it records at the proxy to avoid MONITOR",
  }),
  virtual: flag({
    group: load,
    summary: "Simulate servers, network and workers in virtual time. The same seed gives the same run",
  }),
  preset: option({
    group: trouble,
    type: oneOf(...lockPresets.map(({ name }) => name)),
    presets: lockPresets,
    summary: "A named set of option values. Options that you pass explicitly override them",
  }),
  allowFaultsOnExternal: flag({
    group: trouble,
    summary: "Allow faults that would also disrupt other clients of the --redis servers",
  }),

  toxiproxy: option({
    group: trouble,
    type: httpUrlParser,
    examples: ["http://127.0.0.1:8474"],
    whenAbsent: "the built-in fault proxy",
    summary: "Use this Toxiproxy server for network faults",
  }),
  remoteWorkers: option({
    group: hosts,
    type: integerParser({ min: 0, max: 64 }),
    default: "0",
    summary: "How many of the workers run on other hosts. The run waits until they join with harness worker --join",
  }),
  joinHost: option({
    group: hosts,
    type: stringParser("ADDRESS"),
    default: "127.0.0.1",
    summary: "Address to which other hosts connect",
  }),
  joinPort: option({
    group: hosts,
    type: integerParser({ min: 0, max: 65_535 }),
    default: "0",
    summary: "Port to which other hosts connect. 0: any free port, which is printed",
  }),
  joinToken: joinTokenOption,

  topology: option({
    group: servers,
    type: suggestSweepForList("topology", oneOf(...topologyNames)),
    default: "single",
    summary: "The Redis servers that the run starts",
  }),
  redis: listOption({
    group: servers,
    type: redisUrlParser,
    examples: ["redis://127.0.0.1:6379/3"],
    summary: "Use these Redis servers instead of starting new ones",
  }),
  allowSaturation: flag({
    group: servers,
    summary: "Allow putting the --redis servers under full load: for the peak throughput, --rate max and --sweep rate",
  }),
  runtime: option({
    group: servers,
    type: oneOf("process", "docker"),
    default: "process",
    summary: "Start the Redis servers as processes, or as containers of Docker or Podman",
  }),
  redisBin: redisBinOption(servers),

  metricsPort: option({
    group: load,
    type: listenAddress,
    examples: ["9464", "0.0.0.0:9464"],
    summary: "Serve the figures to Prometheus, on loopback unless you name an address. 0: any free port",
  }),
  seed: option({ group: load, type: seedParser, whenAbsent: "random", summary: "Random seed for the plan" }),
} as const;

export type LockOptionValues = OptionValues<typeof lockOptions>;
type Origins = Readonly<Record<string, OptionOrigin>>;

/** A rule for values that exclude each other. Returns the error message, or undefined. */
type Rule = (values: LockOptionValues, given: (key: keyof LockOptionValues) => boolean) => string | undefined;

const shortestRoundMs = 200;

/** Whether workers compete for a few keys, as fast as they can. */
export const hasHotKeys = ({ rate, keys }: Pick<LockOptionValues, "rate" | "keys">): boolean =>
  rate === "max" && keys !== "per-job";

/** Whether a refused worker asks again. Waiting for a redelivery would measure the queue, and not a key's capacity. */
export const retriesRefusals = (values: Pick<LockOptionValues, "rate" | "keys" | "sweep">): boolean =>
  hasHotKeys(values) || (values.sweep?.of === "rate" && values.keys !== "per-job");

/**
 * The minimum number of lock holds per round. With fewer, a single hold changes the round's metrics by more than 10%.
 */
const HOLDS_A_ROUND = 10;

/** Options without a meaning where servers, network and workers are simulated. */
export const realRunOnlyOptions = ["redis", "redisBin", "runtime", "toxiproxy", "remoteWorkers"] as const;

/** Names a sweep that runs without faults, as in `--sweep workers`. Undefined for any other run. */
const nameLoadSweep = (sweep: LockOptionValues["sweep"]): string | undefined =>
  sweep && isSweepOfLoad(sweep.of) ? `--sweep ${flagName(sweep.of)}` : undefined;

/** Options that exclude each other. */
const rules: readonly Rule[] = [
  ({ sweep, rate }) =>
    sweep && isSweptUnderFaults(sweep.of) && rate === "max"
      ? `--sweep ${flagName(sweep.of)} needs jobs and faults: remove --rate max.`
      : undefined,
  ({ sweep, faults, preset, trace }) => {
    // A rate sweep allows added latency, which planning tells from other faults.
    const hasFaults = sweep?.of !== "rate" && faults.length > 0 && faults.join() !== "none";
    const other = hasFaults ? "--faults" : preset ? "--preset" : trace === "on" ? "--trace on" : undefined;
    const measuring = nameLoadSweep(sweep);
    return (
      measuring &&
      other &&
      `${measuring} measures only performance, without faults or command tracing: remove ${other}.`
    );
  },
  (values) => {
    const other = nameLoadSweep(values.sweep) ?? (values.rate === "max" ? "--rate max" : undefined);
    const size = SIZE_NAMES.find((name) => values[name] !== undefined);
    return (
      other &&
      size &&
      `${other} measures only performance, without faults: remove either --${flagName(size)} or ${other}.`
    );
  },
  ({ sweep, redis, runtime, virtual }) => {
    if (!sweep || !isSweepOfServers(sweep.of)) return undefined;
    const hasNoBinary = runtime === "docker" ? "--runtime docker" : virtual && "--virtual";
    const other = redis.length > 0 ? "--redis" : sweep.of === "redisBin" && hasNoBinary;
    return other
      ? `--sweep ${flagName(sweep.of)} chooses the servers that the run starts: remove ${other}.`
      : undefined;
  },
  ({ sweep, metricsPort }) =>
    sweep && metricsPort ? "--metrics-port follows one run, and --sweep makes many: remove one of them." : undefined,
  ({ sweep, remoteWorkers }) =>
    sweep && remoteWorkers > 0 ? "--sweep starts new workers for each step: remove --remote-workers." : undefined,
  ({ sweep, rate }) =>
    sweep?.of === "rate" && rate === "max" ? "--sweep rate sets the job rate itself: remove --rate max." : undefined,
  ({ sweep, rate }) =>
    sweep?.of === "rate" && findStages(rate)
      ? "--sweep rate sets the job rate itself: remove the stages of --rate."
      : undefined,
  ({ rate, keys }) =>
    rate === "max" && isZipf(keys)
      ? `--keys ${formatKeys(keys)} needs jobs at a fixed rate: use one, such as --rate 20/s, or --sweep rate.`
      : undefined,
  ({ rate, duration }) =>
    rate !== "max" && rate.perMinute * duration < 60_000
      ? `--rate ${formatRate(rate)} gives less than one job in ${formatDurationMs(duration)}: raise --rate or --duration.`
      : undefined,
  ({ redis, redisBin }) =>
    redis.length > 0 && redisBin !== undefined
      ? "--redis uses existing servers, and --redis-bin starts new ones: use only one of them."
      : undefined,
  ({ remoteWorkers, workers }) =>
    remoteWorkers > workers
      ? `--remote-workers ${remoteWorkers} exceeds the number of workers: raise --workers ${workers}.`
      : undefined,
  ({ remoteWorkers }, given) => {
    const key = remoteWorkers === 0 ? (["joinHost", "joinPort", "joinToken"] as const).find(given) : undefined;
    return key === undefined ? undefined : `--${flagName(key)} applies only to remote workers: add --remote-workers.`;
  },
  ({ remoteWorkers, rate }) =>
    remoteWorkers > 0 && rate === "max"
      ? "--rate max measures performance, which the network delay to another host would distort: remove --remote-workers, or use a fixed rate."
      : undefined,
  ({ remoteWorkers, redis }) =>
    remoteWorkers > 0 && redis.some(({ tls }) => tls)
      ? "--remote-workers reach servers through the run's own port, so the host name would not match the certificate: use a server without TLS."
      : undefined,
  ({ redis, redisBin, runtime }) =>
    runtime === "docker" && (redis.length > 0 || redisBin !== undefined)
      ? `--runtime docker starts servers in containers, and ${redis.length > 0 ? "--redis selects existing servers" : "--redis-bin selects a local executable"}: use only one of them.`
      : undefined,
  ({ redis }, given) =>
    redis.length > 0 && given("topology")
      ? "--topology says which servers the run starts, and --redis selects existing servers: use only one of them."
      : undefined,
  ({ allowFaultsOnExternal, redis }) =>
    allowFaultsOnExternal && redis.length === 0 ? "--allow-faults-on-external requires --redis." : undefined,
  ({ allowSaturation, redis }) =>
    allowSaturation && redis.length === 0 ? "--allow-saturation requires --redis." : undefined,
  ({ redis, allowSaturation, rate, sweep }) => {
    const saturating = sweep?.of === "rate" ? "--sweep rate" : rate === "max" && (nameLoadSweep(sweep) ?? "--rate max");
    return saturating && redis.length > 0 && !allowSaturation
      ? `${saturating} would put your Redis under full load, and slow down its other clients. Add --allow-saturation, or remove --redis.`
      : undefined;
  },
  ({ commandTimeout, ttl }) =>
    commandTimeout !== undefined && commandTimeout >= ttl
      ? `--command-timeout ${formatDurationMs(commandTimeout)} is not shorter than the TTL of ${formatDurationMs(ttl)}: ` +
        "the lease would expire before the client gives up. Use a timeout well below the TTL."
      : undefined,
  ({ renewEvery, ttl }) =>
    renewEvery !== undefined && renewEvery >= ttl
      ? `--renew-every ${formatDurationMs(renewEvery)} is not shorter than the TTL of ${formatDurationMs(ttl)}: the lease would ` +
        "expire before it is renewed. A third of the TTL leaves time for a retry."
      : undefined,
  ({ duration, rounds }) =>
    duration / rounds < shortestRoundMs
      ? `--duration ${formatDurationMs(duration)} over ${rounds} rounds leaves less than ${formatDurationMs(shortestRoundMs)} ` +
        `for a round. The shortest --duration for them is ${formatDurationMs(shortestRoundMs * rounds)}.`
      : undefined,
  ({ rate, faults }) =>
    rate === "max" && faults.length > 0 && faults.join() !== "none"
      ? "--rate max measures only performance, without faults: remove --faults, or use a fixed rate."
      : undefined,
  ({ rate, trace }) =>
    rate === "max" && trace === "on"
      ? "--rate max measures performance, which tracing every command would distort. Remove `--trace on`, or use a fixed rate."
      : undefined,
  (values, given) => {
    if (given("hold") && !hasHotKeys(values) && retriesRefusals(values))
      return "With --sweep rate, a job holds its key while it runs: replace --hold with --job-time.";
    const key = retriesRefusals(values) ? undefined : (["hold", "retryAfter"] as const).find(given);
    return key && `--${flagName(key)} applies only to workers that compete for keys: add --rate max --keys 1.`;
  },
  ({ hold, ttl }) =>
    hold !== undefined && hold >= ttl
      ? `--hold ${formatDurationMs(hold)} is not shorter than the TTL of ${formatDurationMs(ttl)}: lower --hold, or raise --ttl.`
      : undefined,
  ({ hold, duration, rounds }) =>
    hold !== undefined && hold * HOLDS_A_ROUND > duration / rounds
      ? `A round of ${formatDurationMs(Math.floor(duration / rounds))} is too short for --hold ${formatDurationMs(hold)}. ` +
        `Use --duration ${formatDurationMs(hold * HOLDS_A_ROUND * rounds)} or more, so that the lock can be held ${HOLDS_A_ROUND} times in each round.`
      : undefined,
  ({ lock, rate }) =>
    rate !== "max" && lock.some((name) => name === "none" || name === "none-literal")
      ? `--lock ${lock.find((name) => name === "none" || name === "none-literal")} is a baseline, which every run already includes: name a lock, such as set-nx.`
      : undefined,
  ({ queueOn, topology }) =>
    queueOn === "lock" && (topology === "redlock" || topology === "cluster")
      ? `--queue-on lock requires a single Redis server; with --topology ${topology} the queue has a server of its own: remove --queue-on.`
      : undefined,
  ({ remoteWorkers, topology }) =>
    remoteWorkers > 0 && topology === "cluster"
      ? "Redis Cluster redirects clients to local addresses, which remote workers cannot reach: remove --remote-workers, or use another topology."
      : undefined,
  ({ virtual }, given) => {
    const real = realRunOnlyOptions.find(given);
    return virtual && real !== undefined
      ? `--virtual simulates servers, network and workers: remove --${flagName(real)}, or --virtual.`
      : undefined;
  },
  ({ lock }) => {
    const twice = lock.find((name, index) => lock.indexOf(name) !== index);
    return twice === undefined ? undefined : `--lock ${twice} is given twice: each lock needs a unique name.`;
  },
  ({ lock }) => (lock.length === 0 ? "There is no lock to test: give --lock NAME or a file." : undefined),
];

type Defaults = Partial<Record<keyof LockOptionValues, string>>;

/**
 * The option defaults for `--sweep`, in command-line syntax. In a sweep of the load, short jobs leave the lock as the
 * main cost.
 */
export function chooseSweepDefaults(values: LockOptionValues, origins: Origins): Defaults {
  const { sweep, virtual, queue } = values;
  if (sweep?.of === "ttl") {
    const canSimulate = !realRunOnlyOptions.some((key) => isSetByUser(origins[key]));
    // A queue on a server of its own is replaced by a model, which is much faster to simulate.
    const ofQueue = queue === "streams" ? { queueOn: "own" } : {};
    return { ...ofQueue, faults: "crashes", rounds: "1", virtual: String(canSimulate) };
  }
  if (!sweep || !isSweepOfLoad(sweep.of)) return {};
  const always = { faults: "none", jobTime: "constant(1ms)" };
  if (sweep.of === "hold" || sweep.of === "retryAfter") return { ...always, rate: "max", duration: "6s", keys: "1" };
  if (sweep.of !== "rate") return { ...always, rate: "max", duration: "6s" };
  const rate = `${chooseFirstPerSecond(values, isSetByUser(origins.jobTime))}/s`;
  return { ...always, rate, duration: "3s", rounds: virtual ? "3" : "2" };
}

const FIRST_SWEPT_PER_SECOND = 250;

/** A rate sweep begins with its busiest key locked at most half of the time, because an overload drains slowly. */
function chooseFirstPerSecond({ keys, jobTime }: LockOptionValues, hasChosenJobTime: boolean): number {
  if (!hasChosenJobTime || jobTime.kind === "recorded") return FIRST_SWEPT_PER_SECOND;
  const jobMs = jobTime.kind === "lognormal" ? jobTime.p50Ms : longestJobMs(jobTime);
  const perSecond = Math.min(FIRST_SWEPT_PER_SECOND, (500 * countParallelKeys(keys)) / jobMs);
  return Math.max(1, Number(perSecond.toPrecision(2)));
}

/** Extends the default duration for a long Redis pause, so that the other faults still fit in each round. */
export function choosePauseDefaults(values: LockOptionValues): Defaults {
  const { pause, rounds } = optionsForSweepStep(values, values.sweep?.values?.at(-1));
  const extraMs = extraPauseMs(pause);
  return extraMs === 0 ? {} : { duration: `${DEFAULT_DURATION_MS + rounds * extraMs}ms` };
}

/** The option defaults for a hot-key run, in command-line syntax. */
export function chooseHotKeyDefaults(values: LockOptionValues): Defaults {
  const keys = values.sweep?.of === "keys" ? 1 : values.keys;
  if (!hasHotKeys({ ...values, keys })) return {};
  const { holdMs, retryAfterMs } = HOT_KEY_DEFAULTS;
  return { concurrency: "1", hold: `${holdMs}ms`, retryAfter: `${retryAfterMs}ms` };
}

/** Returns the options for one step of a sweep. They are unchanged without a sweep or a value. */
export function optionsForSweepStep<Values extends LockOptionValues>(
  values: Values,
  value: number | undefined,
): Values {
  if (values.sweep === undefined || value === undefined) return values;
  const { of, names } = values.sweep;
  if (names) return { ...values, [of]: names[value] };
  if (of === "jobTime") return { ...values, jobTime: { kind: "constant", ms: value } };
  return { ...values, [of]: of === "rate" ? { perMinute: 60 * value } : value };
}

/** Refuses options that exclude each other, before anything is started. Throws `UsageError`. */
export function rejectConflictingOptions(values: LockOptionValues, origins: Origins): void {
  const { of, values: swept } = values.sweep ?? {};
  const given = (key: keyof LockOptionValues) => key === of || isSetByUser(origins[key]);
  if (of && swept && origins[of]?.kind === "flag")
    throw invalidOptionsError(
      `--sweep ${flagName(of)} gives the values of --${flagName(of)}: remove --${flagName(of)}.`,
    );
  for (const value of swept ?? [undefined]) {
    for (const rule of rules) {
      const problem = rule(optionsForSweepStep(values, value), given);
      if (problem !== undefined) throw invalidOptionsError(problem);
    }
  }
}
