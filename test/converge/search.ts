import {
  narrowAdapter,
  probeAdapter,
  probeAssumptions,
  probeWarnings,
} from "../../harness/converge/adapter/probe-adapter.ts";
import { ChunkRunner } from "../../harness/converge/threads/replica-worker.ts";

/** Probes an adapter, runs short schedules as a search thread does, and shrinks the shortest failure. */
export async function search(adapter, count = 60, stopAt = undefined, options = {}) {
  const probed = await probeAdapter(adapter);
  const { unsupported: _, isAsync: __, ...traits } = probed;
  const plan = { seed: 1, regions: 3, ops: 24, mode: "fuzz", ...options };
  const chunks = new ChunkRunner(narrowAdapter(adapter, probed), plan, undefined, traits);
  const { found } = chunks.run({ first: 2_000, stride: 1, count, stopAt });
  const failure = found.best[0] && chunks.shrinkAndDescribe(found.best[0]);
  return {
    failed: found.counts,
    failure,
    warnings: probeWarnings(probed),
    assumptions: probeAssumptions(probed),
    traits,
  };
}
