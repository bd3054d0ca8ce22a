import { randomExponential, randomLogNormal } from "d3-random";
import type { FaultDescription, PlannedFault } from "../../contracts/fault.ts";
import type { ChangedDefault } from "../../contracts/lock-adapter.ts";
import type {
  JobTime,
  LoadStage,
  LockPlan,
  PlannedArm,
  PlannedArrival,
  PlannedRound,
} from "../../contracts/lock-plan.ts";
import { findHotKeys, inFieldOrder, isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { isBridged, type ModuleRef } from "../../contracts/module-ref.ts";
import { formatDurationMs, formatRate } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { expandFaults, type FaultPlan, type PlanContext } from "../../faults/plan-language/fault-plan.ts";
import { formatFaults } from "../../faults/plan-language/parse.ts";
import type { JobHandlerKind } from "../../results/lock-schema.ts";
import { formatSkippedTests, type LockTest } from "../../results/lock-tests.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { readCallOption } from "../call/call.ts";
import { HOT_KEY_DEFAULTS, type LockOptionValues, retriesRefusals } from "../options.ts";
import { formatJobTime } from "./job-time.ts";
import { countKeys, createKeyDrawer, isZipf, type KeysOption } from "./keys.ts";
import { lockName } from "./lock-name.ts";
import { jobHandlerKindOf, MAIN_BASELINE, NO_DONE_CHECK_BASELINE } from "./plain-handler.ts";
import type { RecordedJob } from "./recording.ts";
import { drawStageTimesUs, findStages, formatStage } from "./stages.ts";

/** How often a worker looks for jobs that other workers have left, by default. */
export const defaultClaimIntervalMs = (visibilityMs: number): number => Math.max(10, Math.round(visibilityMs / 10));

/** The input for planning a lock run: its option values, and the modules and faults that they name. */
export interface LockExperiment extends Pick<LockPlan, "seed" | "ack" | "usesDoneMarker" | "queue" | "job" | "checks"> {
  values: Omit<LockOptionValues, "seed" | "ack" | "queue" | "job" | "lock" | "faults" | "topology" | "check">;
  locks: readonly LockChoice[];
  /** True if the job queue's built-in lock is under test, so that faults must affect the queue's Redis server too. */
  lockInQueue?: boolean;
  /** The no-op lock module that both baselines use. */
  control: ModuleRef;
  /** The names of the locks and baselines to run. Default: all. */
  onlyArms?: readonly string[] | undefined;
  /** True to omit the baseline without the "already done?" check. */
  hasOneBaseline?: boolean | undefined;
  /** The number of the first round, which is part of each job's name. Default: 1. */
  firstRound?: number | undefined;
  /** The jobs of each round, if they come from a log. */
  recordedJobs?: readonly RecordedJob[] | undefined;
  faults: FaultPlan;
  faultContext: PlanContext;
}

/** The plan fields that come directly from options. Scenarios use them too, with the options' defaults. */
export const planSettingsFromOptions = (values: LockExperiment["values"]) => ({
  schema: "harness.plan/1" as const,
  kind: "lock" as const,
  workers: values.workers,
  concurrency: values.concurrency,
  ttlMs: values.ttl,
  renewEveryMs: values.renewEvery,
  visibilityMs: values.visibility,
  claimIntervalMs: values.claimInterval ?? defaultClaimIntervalMs(values.visibility),
  onSkip: values.onSkip,
  fencing: values.fencing,
  commandTimeoutMs: values.commandTimeout,
});

/** Decides everything random in a lock experiment. The same experiment always gives the same plan. */
export function makeLockPlan(experiment: LockExperiment): LockPlan {
  const { values, seed, ack, usesDoneMarker, queue, job, faultContext } = experiment;
  const { rate, keys } = values;
  const arrivals = nameArrivals(values);
  const { topology, roundMs } = faultContext;
  const costOnly = rate === "max";
  const arms = planArms(experiment, values.control && !costOnly).filter(
    ({ name }) => experiment.onlyArms?.includes(name) ?? true,
  );
  const rounds = latinSquareRunOrders(arms.length, values.rounds).map((order, index): PlannedRound => {
    const round = index + (experiment.firstRound ?? 1);
    const load = { round, roundMs, arrivals, keys, stages: findStages(rate), time: job.time, hasFixedCount: true };
    return {
      round,
      order,
      arrivals: costOnly
        ? []
        : planJobArrivals({ ...load, perMinute: rate.perMinute, recordedJobs: experiment.recordedJobs }, (purpose) =>
            randomStream(seed, purpose, round),
          ),
      faults: expandFaults(experiment.faults, faultContext, (entry) => randomStream(seed, "faults", round, entry)),
    };
  });
  const faults = rounds.flatMap((round) => round.faults);
  const hasOnlyLatency = values.sweep?.of === "rate" && faults.length > 0;
  const queueOn = values.queueOn ?? queuePlace(experiment, faults);
  return inFieldOrder({
    ...planSettingsFromOptions(values),
    seed,
    topology,
    ack,
    usesDoneMarker,
    queue: usesDoneMarker ? withQuickRedelivery(queue, planSettingsFromOptions(values)) : queue,
    queueOn,
    faultsReachQueue: (queueOn === "lock" && faults.length > 0) || undefined,
    job,
    checks: experiment.checks,
    load: costOnly ? planClosedLoop(values) : planOpenLoop(values, rate.perMinute),
    roundMs,
    arms,
    rounds,
    proxied: faults.length > 0,
    trace: isTraced(experiment, faults) || undefined,
    traceBy: topology === "external" && values.trace === "auto" && isTraced(experiment, faults) ? "proxy" : undefined,
    timesReference: !values.virtual || undefined,
    hasOnlyLatency: hasOnlyLatency || undefined,
    profile: experiment.faults.profile,
  });
}

/**
 * How often BullMQ lets a job stall. Its default of 1 fails a job that both injected pauses hit. The rest is room for a
 * busy machine's own stalls, because the job's lock is much shorter here than in production.
 */
const MAX_STALLED_COUNT = 10;

/**
 * BullMQ must redeliver a job while its worker is still paused. Otherwise no two executions overlap, and the lock is
 * not tested.
 */
const withQuickRedelivery = (
  queue: LockPlan["queue"],
  { visibilityMs, claimIntervalMs }: Pick<LockPlan, "visibilityMs" | "claimIntervalMs">,
): LockPlan["queue"] => ({
  ...queue,
  options: {
    lockDurationMs: Math.ceil(visibilityMs / 2),
    stalledIntervalMs: Math.ceil(claimIntervalMs),
    maxStalledCount: MAX_STALLED_COUNT,
    ...queue.options,
  },
});

const nameArrivals = ({ arrivals }: LockExperiment["values"]): ArrivalShape["arrivals"] =>
  typeof arrivals === "string" ? arrivals : "recorded";

function planOpenLoop(values: LockExperiment["values"], perMinute: number): LockPlan["load"] {
  const { rate, keys, retryAfter = HOT_KEY_DEFAULTS.retryAfterMs } = values;
  return {
    kind: "open",
    perMinute,
    arrivals: nameArrivals(values),
    keys: countKeys(keys),
    zipfExponent: isZipf(keys) ? keys.exponent : undefined,
    stages: findStages(rate),
    retryAfterMs: retriesRefusals(values) ? retryAfter : undefined,
  };
}

function planClosedLoop({ concurrency, keys, hold, retryAfter }: LockExperiment["values"]): LockPlan["load"] {
  const count = countKeys(keys);
  if (count === "per-job") return { kind: "max", inFlight: concurrency };
  const hotKeys = {
    count,
    holdMs: hold ?? HOT_KEY_DEFAULTS.holdMs,
    retryAfterMs: retryAfter ?? HOT_KEY_DEFAULTS.retryAfterMs,
  };
  return { kind: "max", inFlight: concurrency, hotKeys };
}

/**
 * Whether to record the lock's Redis commands. Tracing lowers throughput, so by default only runs with faults use it.
 */
function isTraced({ values: { trace, rate, sweep } }: LockExperiment, faults: readonly PlannedFault[]): boolean {
  if (rate === "max" || sweep?.of === "rate") return false;
  return trace === "auto" ? faults.length > 0 : trace === "on";
}

/** Faults that only delay a queue, without losing its jobs or connections. */
const ONLY_DELAYING = new Set(["latency", "redis-pause"]);

/**
 * Chooses the queue's Redis server. By default the queue shares the lock's server, as in most services, so that jitter
 * and pauses also affect the no-lock baseline. The queue gets its own server in a multi-node topology, or if a fault
 * would lose jobs or targets only the lock's commands.
 */
function queuePlace({ faultContext, lockInQueue }: LockExperiment, faults: readonly PlannedFault[]): "lock" | "own" {
  const { topology } = faultContext;
  if (["redlock", "sentinel", "replicated", "cluster"].includes(topology)) return "own";
  const descriptions = new Map<string, FaultDescription>(faultContext.faults.map((fault) => [fault.name, fault]));
  const mayReachQueue = (fault: PlannedFault): boolean => {
    const { group, harmsQueue } = descriptions.get(fault.name) ?? {};
    if (lockInQueue) return !harmsQueue;
    if (topology === "external" || fault.trigger.kind === "on") return false;
    return group === "worker" || ONLY_DELAYING.has(fault.name);
  };
  return faults.every(mayReachQueue) ? "lock" : "own";
}

/** A lock as chosen on the command line: where it is, and its options. */
type LockChoice = ModuleRef & {
  options: Readonly<Record<string, string | number | boolean>>;
  changedDefaults?: readonly ChangedDefault[] | undefined;
  /** The lease of a lock inside the queue. Other locks have the TTL of the plan. */
  ttlMs?: number | undefined;
};

/**
 * Lists the configurations to compare: the no-lock baselines with and without the "already done?" check, and then each
 * lock. `--ack after` has no such check, and so only one baseline.
 */
function planArms(experiment: LockExperiment, withControl: boolean): PlannedArm[] {
  const { ack, usesDoneMarker = false, locks, control, hasOneBaseline } = experiment;
  const look = ack === "inside" || usesDoneMarker;
  const literal: PlannedArm = {
    name: NO_DONE_CHECK_BASELINE,
    role: "control",
    lock: { ...control, name: NO_DONE_CHECK_BASELINE, options: {} },
    look: false,
  };
  const none: PlannedArm = {
    name: MAIN_BASELINE,
    role: "control",
    lock: { ...control, name: MAIN_BASELINE, options: {} },
    look,
  };
  const controls = !withControl ? [] : look && !hasOneBaseline ? [literal, none] : [none];
  refuseNamesakes(locks.filter(isBridged).map(lockDisplayName));
  return [...controls, ...locks.map((lock) => lockArm(lock, look))];
}

function refuseNamesakes(names: readonly string[]): void {
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice === undefined) return;
  throw invalidOptionsError(
    `Two locks have the name ${twice}. Rename one of the files, or test the locks in separate runs.`,
  );
}

function lockArm({ changedDefaults = [], ttlMs, ...lock }: LockChoice, look: boolean): PlannedArm {
  return {
    name: lockDisplayName(lock),
    role: "lock",
    lock,
    changedDefaults: changedDefaults.length === 0 ? undefined : changedDefaults,
    ttlMs,
    look,
  };
}

/**
 * A lock's display name with its options, such as `my-lock(retries=3)`. The interpreter's path is omitted, because it
 * is long and differs between machines.
 */
export function lockDisplayName(lock: LockChoice): string {
  const { name, options } = lock;
  const hidden = [
    ...(readCallOption(options) === undefined ? [] : ["call", "renews"]),
    ...(isBridged(lock) ? ["interpreter"] : []),
  ];
  const shown = Object.entries(options).filter(([key]) => !hidden.includes(key));
  const pairs = shown.map(([key, value]) => `${key}=${value}`);
  return pairs.length === 0 ? name : `${name}(${pairs.join(", ")})`;
}

interface ArrivalShape {
  round: number;
  roundMs: number;
  perMinute: number;
  arrivals: "poisson" | "constant" | "recorded";
  recordedJobs?: readonly RecordedJob[] | undefined;
  /**
   * True to fix the number of Poisson arrivals, and randomize only their times. `harness matrix` keeps a random count,
   * because its stored runs must be reproducible from their seeds.
   */
  hasFixedCount?: boolean;
  keys: KeysOption;
  stages?: readonly LoadStage[] | undefined;
  time: JobTime;
}

/** A random stream for each purpose. */
type Streams = (purpose: "arrivals" | "durations" | "keys") => RandomStream;

/** The jobs of one round, in the order of their arrival. Times are whole microseconds. */
export function planJobArrivals(shape: ArrivalShape, streamOf: Streams): PlannedArrival[] {
  const { round, keys } = shape;
  const drawDurationUs = jobTimeUs(shape.time, streamOf("durations"));
  const drawKey = keys === "per-job" ? undefined : createKeyDrawer(keys, streamOf("keys"));
  return chooseTimesUs(shape, streamOf("arrivals")).map((atUs, index) => {
    const recorded = shape.recordedJobs?.[index];
    const job = `r${round}-j${index + 1}`;
    const key = lockName(drawKey ? `k${recorded?.key ?? drawKey()}` : job);
    return { job, key, atUs, durationUs: recorded?.durationUs ?? drawDurationUs() };
  });
}

function chooseTimesUs(shape: ArrivalShape, random: RandomStream): number[] {
  const { recordedJobs, stages, arrivals, hasFixedCount } = shape;
  if (recordedJobs) return recordedJobs.map(({ atUs }) => atUs);
  if (stages) return drawStageTimesUs(stages, arrivals === "poisson", random);
  return hasFixedCount && arrivals === "poisson" ? scatterTimesUs(shape, random) : arrivalTimesUs(shape, random);
}

/** A Poisson process with a given count has uniform times. A fraction of a job is carried over to the next round. */
function scatterTimesUs({ round, roundMs, perMinute }: ArrivalShape, random: RandomStream): number[] {
  const countAfter = (rounds: number) => Math.round((rounds * roundMs * perMinute) / 60_000);
  const length = countAfter(round) - countAfter(round - 1);
  return Array.from({ length }, () => Math.floor(random.float() * roundMs * 1_000)).sort((a, b) => a - b);
}

/**
 * Poisson arrivals have exponential gaps. Constant arrivals have equal gaps, and the first comes half a gap after the
 * start.
 */
function arrivalTimesUs({ roundMs, perMinute, arrivals }: ArrivalShape, random: RandomStream): number[] {
  const endUs = roundMs * 1_000;
  const gapUs = 60e6 / perMinute;
  const drawGap = randomExponential.source(() => random.float())(1 / gapUs);
  const times: number[] = [];
  for (let atUs = arrivals === "constant" ? gapUs / 2 : drawGap(); atUs < endUs;) {
    times.push(Math.floor(atUs));
    atUs = arrivals === "constant" ? (times.length + 0.5) * gapUs : atUs + drawGap();
  }
  return times;
}

/** The standard normal's 99th percentile. */
const z99 = 2.3263478740408408;

function jobTimeUs(time: JobTime, random: RandomStream): () => number {
  const toUs = (ms: number) => Math.round(ms * 1_000);
  if (time.kind === "constant") return () => toUs(time.ms);
  if (time.kind === "uniform") return () => toUs(time.minMs + random.float() * (time.maxMs - time.minMs));
  if (time.kind === "recorded") return () => toUs(random.pick(time.valuesMs));
  const sigma = Math.log(time.p99Ms / time.p50Ms) / z99;
  const draw = randomLogNormal.source(() => random.float())(Math.log(time.p50Ms), sigma);
  return () => toUs(Math.min(draw(), time.maxMs));
}

/**
 * The order in which the compared locks and baselines (arms) run in each round, as indices. Two alternate ABBA. More
 * follow a balanced Latin square, in which each takes every position, and follows every other, equally often (E. J.
 * Williams, Australian Journal of Scientific Research A 2, 1949).
 */
export function latinSquareRunOrders(arms: number, rounds: number): number[][] {
  const square = williamsSquare(arms);
  return Array.from({ length: rounds }, (_, round) => [...(square[round % square.length] ?? [])]);
}

function williamsSquare(arms: number): number[][] {
  const zigzag = Array.from({ length: arms }, (_, place) =>
    place % 2 === 1 ? (place + 1) / 2 : (arms - place / 2) % arms,
  );
  const rows = Array.from({ length: arms }, (_, shift) => zigzag.map((arm) => (arm + shift) % arms));
  // A Latin square of odd size is balanced only together with its mirror image, so append the reversed rows.
  return arms % 2 === 0 || arms === 1 ? rows : [...rows, ...rows.map((row) => row.toReversed())];
}

/** Caveats about what a plan does not test, which the metrics would not reveal. */
export function listPlanCaveats(plan: LockPlan): Warning[] {
  if (findHotKeys(plan) || plan.load.kind !== "max") return [];
  const text =
    "--rate max measures only performance: workers acquire and release unique keys, without a queue, jobs, a baseline or faults.";
  return [warning("lock: performance only", text)];
}

/** The faults of a plan as text. Each round has a line, unless all rounds have the same faults. */
export function formatPlannedFaults(plan: LockPlan, descriptions: readonly FaultDescription[]): string {
  const texts = plan.rounds.map((round) => formatFaults(round.faults, descriptions) || "none");
  if (new Set(texts).size <= 1) return texts[0] ?? "none";
  return texts.map((text, index) => `round ${index + 1}: ${text}`).join("\n");
}

function describeHotKeys(plan: LockPlan): string {
  const hotKeys = findHotKeys(plan);
  if (!hotKeys) return "";
  const [hold, retry] = [hotKeys.holdMs, hotKeys.retryAfterMs].map((ms) => formatDurationMs(ms));
  return `, on ${formatCountWithNoun(hotKeys.count, "key")}, held for ${hold}, retried about ${retry} after a refusal`;
}

function describeOpenLoop(load: Extract<LockPlan["load"], { kind: "open" }>): string {
  const { perMinute, stages, arrivals, keys, zipfExponent, retryAfterMs } = load;
  const parts = [
    stages?.map(formatStage).join(", ") ??
      formatRate({ perMinute: arrivals === "recorded" ? Math.ceil(perMinute) : perMinute }),
    arrivals,
    keys === "per-job" ? "a key for each job" : formatCountWithNoun(keys, "key"),
    zipfExponent && `Zipf exponent ${zipfExponent}`,
    retryAfterMs && `retried about ${formatDurationMs(retryAfterMs)} after a refusal`,
  ];
  return parts.filter(Boolean).join(", ");
}

const HANDLER_STEPS: Readonly<Record<JobHandlerKind, string>> = {
  plain: "works without checking whether the job is already done",
  "redelivery check": "skips a job that was acknowledged or redelivered meanwhile",
  "done marker": 'skips a job that has a "done" marker, and sets the marker before the release',
};

function describeTests(tests: readonly LockTest[]): [string, string][] {
  const included = new Set(tests.filter(({ skipped }) => skipped === undefined).map(({ name }) => name));
  return [
    ["tests", [...included].join(", ") || "only the measurements of the rounds"],
    ["skipped", formatSkippedTests(tests) || "none"],
  ];
}

/** The text of `--dry-run`. */
export function describePlan(
  plan: LockPlan,
  descriptions: readonly FaultDescription[],
  tests?: readonly LockTest[],
): string {
  const { load, rounds, arms } = plan;
  const arrivals = rounds.reduce((sum, round) => sum + round.arrivals.length, 0);
  const ifSet = (name: string, ms: number | undefined) => (ms === undefined ? "" : `, ${name} ${formatDurationMs(ms)}`);
  const facts: [string, string][] = [
    ["seed", String(plan.seed)],
    [
      "topology",
      `${plan.topology}, queue ${plan.queue.name} on ${plan.queueOn === "own" ? "a server of its own" : "the lock's server"}`,
    ],
    ["workers", `${plan.workers}, each handling up to ${plan.concurrency} jobs concurrently`],
    ["compared", arms.map(({ name, role }) => `${name} (${role === "control" ? "baseline" : role})`).join(", ")],
    [
      "load",
      load.kind === "max"
        ? `as fast as possible, ${load.inFlight} in flight for each worker${describeHotKeys(plan)}`
        : `${describeOpenLoop(load)}: ${arrivals} jobs for each lock and baseline`,
    ],
    ["job", `${plan.job.name}, ${formatJobTime(plan.job.time)}`],
    [
      "lock",
      `TTL ${formatDurationMs(plan.ttlMs)}${ifSet("renewed every", plan.renewEveryMs)}${ifSet("command timeout", plan.commandTimeoutMs)}, fencing ${plan.fencing}`,
    ],
    [
      "queue",
      `visibility timeout ${formatDurationMs(plan.visibilityMs)}, checked every ${formatDurationMs(plan.claimIntervalMs)}, acknowledged ${plan.ack === "after" ? "after" : "before"} the release, refused jobs: ${plan.onSkip}`,
    ],
    [
      "handler",
      `${HANDLER_STEPS[jobHandlerKindOf(plan)]}${plan.hasPlainHandler ? "; also a plain handler, which is not judged" : ""}`,
    ],
    ["rounds", `${rounds.length} of ${formatDurationMs(plan.roundMs)}, each with every lock and baseline`],
    ...(tests ? describeTests(tests) : []),
  ];
  const lines = facts.map(([name, text]) => `${name.padEnd(9)} ${text}`);
  for (const round of rounds) {
    const order = round.order.map((index) => arms[index]?.name).join(", ");
    lines.push("", `round ${round.round}: ${order}`);
    const faults = formatFaults(round.faults, descriptions, { separator: "\n  " });
    lines.push(`  ${faults || "no faults"}`);
  }
  for (const { scenario, plan: trial } of plan.trials ?? []) {
    const [round] = trial.rounds;
    const facts = `TTL ${formatDurationMs(trial.ttlMs)}, ${round?.arrivals.length} jobs in ${formatDurationMs(trial.roundMs)}`;
    lines.push("", `round ${round?.round}: trial ${scenario} of ${trial.arms[0]?.name}, ${facts}`);
    lines.push(`  ${formatFaults(round?.faults ?? [], descriptions, { separator: "\n  " })}`);
  }
  const lacksFaults = plan.load.kind === "open" && isPerformanceOnly(plan);
  const notes = lacksFaults
    ? [
        `${plan.hasOnlyLatency ? "With only added latency" : "Without faults"}, the run measures only performance and says nothing about safety.`,
      ]
    : listPlanCaveats(plan);
  return [...lines, "", ...notes].join("\n").trimEnd();
}
