// Adapts the `--faults` syntax to `harness app`, whose workers are the user's program and may use PostgreSQL.
import { numbered, type PlannedFault, type TopologyName } from "../../contracts/fault.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { expandFaults, type FaultPlan, type PlanContext } from "../../faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { keepFittingTargets, namePostgresNode, POSTGRES_RESTART, restrictToRedisLinks } from "../../postgres/faults.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";

export interface AppFaultContext extends PlanContext {
  /**
   * PostgreSQL's node name as a fault target. It is numbered after the Redis nodes. Undefined if the run has no
   * PostgreSQL.
   */
  postgresNode: string | undefined;
}

const countRedisNodes = (topology: TopologyName): number => topologyNamed(topology)?.nodes ?? 1;

export function makeFaultContext(run: {
  workers: number;
  topology: TopologyName;
  hasPostgres: boolean;
  roundMs: number;
}): AppFaultContext {
  const { workers, topology, hasPostgres, roundMs } = run;
  const redisNodes = countRedisNodes(topology);
  return {
    faults: [...faultRegistry, POSTGRES_RESTART],
    counts: { nodes: redisNodes + Number(hasPostgres), workers, sentinels: topologyNamed(topology)?.sentinels ?? 0 },
    postgresNode: hasPostgres ? namePostgresNode(redisNodes) : undefined,
    roundMs,
    topology,
    rounds: 1,
    refusesHarmfulFaults: true,
    hasForeignWorkers: true,
  };
}

/**
 * Expands a fault plan into concrete faults, each targeting only the servers to which it applies.
 * @throws UsageError
 */
export function expandAppFaults(plan: FaultPlan, context: AppFaultContext, seed: number): PlannedFault[] {
  const { postgresNode, topology, counts } = context;
  const fitting = keepFittingTargets(plan, postgresNode, (what) => invalidOptionsError(`--faults: ${what}.`));
  // `random(...)` injects only Redis faults, so its node count excludes PostgreSQL.
  const nodes = countRedisNodes(topology);
  const ofRedis = { ...context, counts: { ...counts, nodes } };
  const faults = expandFaults(fitting, ofRedis, (entry) => randomStream(seed, "faults", 1, entry));
  return postgresNode ? faults.map((fault) => restrictToRedisLinks(fault, numbered("node", nodes))) : faults;
}
