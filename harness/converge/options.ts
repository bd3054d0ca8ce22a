import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { convergeDefaults } from "../core/config/converge-options.ts";
import type { ConvergePlan, CrdtRef } from "../results/converge-plan.ts";

/** A plan in which only the CRDTs are required. */
interface OpenPlan extends Partial<Omit<ConvergePlan, "crdts">> {
  crdts: readonly CrdtRef[];
}

export interface ConvergeOptions extends OpenPlan {
  /**
   * Where the replicas run with `threads: 0`. `caller` (default): in the caller's thread, which handles no signal until a step returns.
   * `worker`: in a worker thread, so that a signal works even if a step never returns.
   */
  unguarded?: "caller" | "worker";
  /** Aborted: what was found so far is reported. */
  signal?: AbortSignal;
  onProgress?: (progress: ConvergeProgress) => void;
}

export interface ConvergeProgress {
  phase: "fuzz" | "zoo" | "exhaustive" | "shrink";
  crdt: string;
  /** Number of this CRDT, from 0, and how many there are. */
  number: number;
  of: number;
  elapsedMs: number;
  /** The time limit for this CRDT, if there is one. */
  timeMs?: number | undefined;
  schedules: number;
  /** The number of schedules for this CRDT. Undefined: only time limits the run. */
  schedulesInAll?: number | undefined;
  schedulesPerSecond: number;
  failed: number;
}

/** A plan with its defaults filled in. Each thread gets all of it. */
export type DecidedPlan = ReturnType<typeof decidePlan>;

/** Fills in the defaults. The values were checked where they were read: by the table of options, or by `convergePlanSchema`. */
export function decidePlan(plan: OpenPlan) {
  const mode = modeOf(plan);
  const needsTimeLimit = mode === "fuzz" && plan.schedules === undefined && plan.index === undefined;
  return {
    ...plan,
    mode,
    regions: plan.regions ?? (mode === "exhaustive" ? convergeDefaults.exhaustiveRegions : undefined),
    ops: plan.ops ?? convergeDefaults.ops,
    schedules: plan.schedules ?? (mode === "zoo" ? convergeDefaults.zooSchedules : undefined),
    timeMs: plan.timeMs ?? (needsTimeLimit ? convergeDefaults.timeMs : undefined),
    /** The user set no limit. Then a busy machine makes the run longer, and not weaker. */
    waitsForProcessor: needsTimeLimit && plan.timeMs === undefined,
    seed: plan.seed ?? randomInt(2 ** 32),
    threads: plan.threads ?? availableParallelism(),
    shard: plan.shard ?? { index: 0, count: 1 },
    stepDeadlineMs: plan.stepDeadlineMs ?? convergeDefaults.stepDeadlineMs,
  };
}

function modeOf({ zoo, exhaustive }: OpenPlan): "fuzz" | "zoo" | "exhaustive" {
  if (zoo) return "zoo";
  return exhaustive === undefined ? "fuzz" : "exhaustive";
}
