// Gives a stored result of any release today's shape. This folder is the only place that knows what earlier releases
// stored, apart from the replay of their plans and counterexamples. A migration adds fields or renames faults, and
// never changes a verdict.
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
import type { ConvergeFailure, ConvergeResult } from "../converge-schema.ts";
import type { LockResult } from "../lock-schema.ts";
import { addMissingPropertyResults } from "./property-table.ts";

export function migrateResult<Stored extends { kind: string; properties?: unknown }>(stored: Stored): Stored {
  const fields = isLock(stored) ? migrateLock(stored) : isConverge(stored) ? migrateConverge(stored) : {};
  return addMissingPropertyResults({ ...stored, ...fields });
}

const isLock = (result: { kind: string }): result is LockResult => result.kind === "lock";
const isConverge = (result: { kind: string }): result is ConvergeResult => result.kind === "converge";

function migrateLock({ plan, config, fullLoad }: LockResult): Partial<LockResult> {
  // Before 0.8, only `--ack` decided the job handler.
  const handler = plan.handler ?? (config.ack === "after" ? "plain" : "redelivery check");
  // The warm-up and `sliceMs` both came with 0.6.
  const isCold = fullLoad?.every(({ sliceMs }) => sliceMs === undefined);
  return { plan: { ...plan, handler }, ...(isCold && { fullLoadIsCold: true }) };
}

function migrateConverge({ generator, oracles, crdts }: ConvergeResult): Partial<ConvergeResult> {
  return {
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
