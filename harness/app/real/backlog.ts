// A deploy can drop the rest of a claimed batch only if several jobs waited. Jobs that come one by one rarely do.
import { listWorkers } from "../../program/plan.ts";
import type { Profile } from "../infer/profile.ts";
import { gate } from "./aim.ts";
import { type ProfiledTestbed, until } from "./testbed.ts";

const MAX_JOBS = 4;
/** One worker must finish the backlog in this time, which is far below the grace period. */
const WORK_MS = 5_000;
const HOLD_MS = 2_000;

/**
 *  A queue in Redis gets no backlog, because some of its clients give
 * a request up after a second, and a held pop would then lose its job.
 */
export function sizeBacklog({
  claims,
  jobMs,
}: Pick<Profile, "claims" | "jobMs">): { jobs: number; holdMs: number } | undefined {
  if (!claims?.isQueue) return undefined;

  const jobs = Math.min(MAX_JOBS, Math.floor(WORK_MS / jobMs));
  return jobs > 1 ? { jobs, holdMs: HOLD_MS } : undefined;
}

/** Holds the statements of the workers back until a few jobs are added and `aim` has resolved. */
export async function withBacklog<Aimed>(
  testbed: ProfiledTestbed,
  aim: (hasBacklog: boolean) => Promise<Aimed>,
): Promise<Aimed> {
  const { plan, load, signal } = testbed;
  const { postgres } = testbed.servers;
  const size = sizeBacklog(testbed.profile);
  // If jobs are submitted through the workers, holding the workers would block the submission.
  const addsSingleJobs = "command" in plan.work && "perSecond" in plan.work && !load.isClient();
  if (!size || !postgres || !addsSingleJobs) return await aim(false);
  const gates = listWorkers(plan).map((worker) => gate(testbed, worker, "requests", [postgres.node]));
  try {
    await Promise.all(gates.map((each) => each.close()));
    await load.add(size.jobs, { isBurst: true });
    await until(signal, () => load.pending() === 0, size.holdMs);
    return await aim(true);
  } finally {
    await Promise.all(gates.map((each) => each.open()));
  }
}
