// Gives a stored result of any release today's shape. This folder is the only place that knows what earlier releases
// stored, apart from the replay of their plans and counterexamples. A migration adds fields or renames faults, and
// never changes a verdict. It runs before validation, so the schemas describe only today's shape.
//
// What a release did not measure cannot be added, so those fields stay optional:
//   since 0.4   causes of duplicates, the backlog, the time to a grant, release latencies;
//               throughput counts only jobs of the load
//   since 0.5   reference round trips, throughput by time slice
//   since 0.6   the latency benchmark, machine usage, suspicions;
//               workers are warmed up before their peak throughput is measured
//   since 0.7   failed calls, machine stalls, the commands of a lock; acquire latency counts only successful calls
//   since 0.8   processor time, the causes of each violation, BullMQ's settings
//   since 0.9   the best-case cost, the list of tests, the search's defects
import type { AppResult } from "../app-schema.ts";
import type { ConvergeFailure, ConvergeResult } from "../converge-schema.ts";
import type { ExploreResult } from "../explore-schema.ts";
import type { LockResult } from "../lock-schema.ts";
import { renameFaultsOfResult } from "./fault-names.ts";
import { addMissingPropertyResults } from "./property-table.ts";

/**
 * Upgrades the parsed JSON of a result. The caller must validate what it returns.
 * @throws TypeError if the result is too damaged to upgrade
 */
export function migrateResult(stored: unknown): unknown {
  // The types are today's, so each default below stands for a field that they require, but that an old result lacks.
  const result = renameFaultsOfResult(stored) as LockResult | ExploreResult | AppResult | ConvergeResult;
  switch (result.kind) {
    case "lock":
      return migrateLock(addMissingPropertyResults(result));
    case "explore":
      return migrateExplore(addMissingPropertyResults(result));
    case "app":
      return migrateApp(addMissingPropertyResults(result));
    case "converge":
      return migrateConverge(addMissingPropertyResults(result));
    default:
      return result;
  }
}

function migrateLock(result: LockResult): LockResult {
  const { plan, config, limits = [], explored, fullLoad } = result;
  // Before 0.8, only `--ack` decided the job handler.
  const handler = plan.handler ?? (config.ack === "after" ? "plain" : "redelivery check");
  // The warm-up and `sliceMs` both came with 0.6.
  const isCold = fullLoad?.every(({ sliceMs }) => sliceMs === undefined);
  return {
    ...result,
    limits,
    plan: { ...plan, handler },
    ...(explored && { explored: explored.map(({ properties = [], ...search }) => ({ ...search, properties })) }),
    ...(isCold && { fullLoadIsCold: true }),
  };
}

function migrateExplore({ defects, suspicions = [], ...result }: ExploreResult): ExploreResult {
  return {
    ...result,
    suspicions,
    defects: defects.map(({ consequences = [], needsExactTiming = false, ...defect }) => ({
      ...defect,
      consequences,
      needsExactTiming,
    })),
  };
}

function migrateApp({ limits = [], outcomes = [], output = [], ...result }: AppResult): AppResult {
  const { worker } = result;
  return {
    ...result,
    limits,
    outcomes,
    output,
    ...(worker?.job && { worker: { ...worker, job: { ...worker.job, logs: worker.job.logs ?? [] } } }),
  };
}

function migrateConverge(result: ConvergeResult): ConvergeResult {
  const { generator, oracles, crdts } = result;
  return {
    ...result,
    // Generators 1 and 2 were not recorded. Only the second had the NOT-REPEATABLE check.
    generator: generator ?? (oracles.includes("NOT-REPEATABLE") ? 2 : 1),
    crdts: crdts.map((crdt) => ({ ...crdt, failures: crdt.failures.map(addHarm) })),
  };
}

const FATE_BY_HOP = { writer: "upload lost", server: "not forwarded", reader: "ignored" } as const;

/** `harm` replaced `undelivered`, which knew only where a value got stuck. */
function addHarm(failure: ConvergeFailure): ConvergeFailure {
  if (failure.harm || !failure.undelivered) return failure;
  const { stuckAt, ...value } = failure.undelivered;
  return { ...failure, harm: { ...value, fate: FATE_BY_HOP[stuckAt] } };
}
