import type { TopologyName } from "../../contracts/fault.ts";
import type { LockPlan, PlannedArrival, PlannedTrial } from "../../contracts/lock-plan.ts";
import { inFieldOrder } from "../../contracts/lock-plan.ts";
import type { Scenario, ScenarioPlan } from "../../contracts/scenario.ts";
import { resolveOptions } from "../../core/config/option.ts";
import { randomStream } from "../../core/random-stream.ts";
import { expandFaults, type PlanContext, readFaultPlan } from "../../faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import { hasFixedLockKey } from "../call/call.ts";
import { lockOptions } from "../options.ts";
import { lockName } from "../plan/lock-name.ts";
import { planJobArrivals, planSettingsFromOptions } from "../plan/make-lock-plan.ts";
import { type LockScenarioCell, type MatrixLock, type MatrixWorkloads, whyNotApplicable } from "./cells.ts";

const DEFAULTS = resolveOptions(lockOptions, []).values;

/**
 * Plans the jobs and faults for testing one lock in one scenario, as a single round. The same input always gives the
 * same plan.
 */
export function planMatrixCell({ lock, scenario, seed }: LockScenarioCell, workloads: MatrixWorkloads): LockPlan {
  const plan = hasFixedLockKey(lock.module.options) ? withOneKey(scenario.plan(lock)) : scenario.plan(lock);
  const topology: TopologyName = plan.topology ?? (lock.capabilities.nodes > 1 ? "redlock" : "single");
  const shape = topologyNamed(topology);
  const context: PlanContext = {
    faults: faultRegistry,
    topology,
    counts: { nodes: shape?.nodes ?? 1, workers: plan.workers, sentinels: shape?.sentinels ?? 0 },
    roundMs: plan.roundMs,
    rounds: 1,
  };
  const faults = expandFaults(
    readFaultPlan({ name: `scenario ${scenario.name}`, text: plan.faults }, context),
    context,
    (entry) => randomStream(seed, "faults", 1, entry),
  ).map((fault) => {
    const takeoverWaitMs = plan.takeoverWaitsMs?.[fault.name];
    return takeoverWaitMs === undefined
      ? fault
      : { ...fault, takeoverWaitMs, ...(plan.endsAtAcquireError && { endsAtAcquireError: true }) };
  });
  const job = workloads.job(plan.job ?? (lock.capabilities.fencing === "none" ? "webhook" : "invoice"));
  const queue = workloads.queue(plan.queue?.name ?? lock.queue ?? "streams");
  const ack = queue.ack.includes(plan.ack ?? "inside") ? (plan.ack ?? "inside") : queue.ack[0]!;
  const options = plan.queue?.options;
  const { faults: _, ...settings } = plan;
  return inFieldOrder({
    ...planSettingsFromOptions({ ...DEFAULTS, concurrency: 1, visibility: plan.visibilityMs }),
    ...(Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined)) as Pick<
      ScenarioPlan,
      "roundMs"
    >),
    seed,
    topology,
    ack,
    queue: options === undefined ? queue.module : { ...queue.module, options },
    queueOn: topology === "single" ? (plan.queueOn ?? "own") : "own",
    job: { name: job.name, path: job.path, time: timeOf(plan) },
    load: loadOf(plan),
    arms: [{ name: lock.name, role: "lock", lock: lock.module, look: ack === "inside" }],
    rounds: [{ round: 1, order: [0], arrivals: arrivalsOf(plan, seed), faults }],
    proxied: true,
    trace: true,
  });
}

/** Gives all jobs the same key, so that the checks know that they compete for one lock. */
function withOneKey(plan: ScenarioPlan): ScenarioPlan {
  const { load } = plan;
  if ("cycles" in load) return plan;
  return {
    ...plan,
    load: "jobs" in load ? { jobs: load.jobs.map((job) => ({ ...job, key: "k1" })) } : { ...load, keys: 1 },
  };
}

function loadOf({ load, roundMs, workers }: ScenarioPlan): LockPlan["load"] {
  if ("cycles" in load) {
    const { inFlight, holdMs, cycles } = load;
    return { kind: "max", inFlight, holdMs, cycles: Math.ceil(cycles / workers) };
  }
  if ("perMinute" in load) {
    return { kind: "open", perMinute: load.perMinute, arrivals: "poisson", keys: load.keys ?? "per-job" };
  }
  const keys = new Set(load.jobs.map(({ key }) => key)).size;
  const perMinute = Math.max(1, Math.round((load.jobs.length * 60_000) / roundMs));
  return { kind: "open", perMinute, arrivals: "constant", keys: Math.max(1, keys) };
}

function timeOf({ load }: ScenarioPlan): LockPlan["job"]["time"] {
  if ("perMinute" in load) return load.time;
  if ("cycles" in load) return { kind: "constant", ms: load.holdMs };
  const times = [...new Set(load.jobs.map(({ forMs }) => forMs))];
  return times.length === 1 ? { kind: "constant", ms: times[0]! } : { kind: "recorded", valuesMs: times };
}

function arrivalsOf({ load, roundMs }: ScenarioPlan, seed: number): PlannedArrival[] {
  if ("cycles" in load) return [];
  if ("perMinute" in load) {
    const { perMinute, time, keys = "per-job" } = load;
    return planJobArrivals({ round: 1, roundMs, perMinute, arrivals: "poisson", keys, time }, (purpose) =>
      randomStream(seed, purpose, 1),
    );
  }
  return load.jobs
    .map(({ key, atMs, forMs }, index) => ({
      job: `j${index + 1}`,
      key: lockName(key),
      atUs: Math.round(atMs * 1_000),
      durationUs: Math.round(forMs * 1_000),
    }))
    .sort((a, b) => a.atUs - b.atUs);
}

interface TrialsToPlan {
  scenarios: readonly Scenario[];
  locks: readonly MatrixLock[];
  seed: number;
  /** The number of rounds in the main comparison. The extra failure tests get the round numbers after these. */
  rounds: number;
  /** No worker runs more jobs concurrently than this. */
  maxConcurrency?: number;
}

/**
 * Plans a lock run's extra failure tests (trials): one additional round for each lock in each scenario that applies to
 * it.
 */
export function planFailureTrials(
  { scenarios, locks, seed, rounds, maxConcurrency = Number.POSITIVE_INFINITY }: TrialsToPlan,
  workloads: MatrixWorkloads,
): PlannedTrial[] {
  const possible = scenarios.filter(({ needsConcurrentJobs }) => !needsConcurrentJobs || maxConcurrency > 1);
  const cells = possible.flatMap((scenario) =>
    locks.filter((lock) => whyNotApplicable(lock, scenario) === undefined).map((lock) => ({ scenario, lock })),
  );
  return cells.map(({ scenario, lock }, index) => {
    const plan = planMatrixCell({ id: `${lock.name}~${scenario.name}`, repeat: 1, lock, scenario, seed }, workloads);
    const round = rounds + index + 1;
    const concurrency = Math.min(plan.concurrency, maxConcurrency);
    return {
      scenario: scenario.name,
      plan: { ...plan, concurrency, rounds: plan.rounds.map((each) => ({ ...each, round })) },
    };
  });
}
