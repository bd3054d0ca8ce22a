// Queues several jobs before a SIGTERM, to catch workers that claim a batch and drop the rest of it at shutdown.
import { listWorkers } from "../../service/plan.ts";
import type { Profile } from "../infer/profile.ts";
import { createTrafficGate } from "./held-worker.ts";
import { type ProfiledTestbed, until } from "./real-testbed.ts";

const MAX_BACKLOG_JOBS = 4;
/** The backlog is sized so that one worker can finish it in this time, which is far below the shutdown grace period. */
const MAX_BACKLOG_DURATION_MS = 5_000;
const MAX_WORKER_PAUSE_MS = 2_000;

/**
 * Chooses how many jobs to queue up before SIGTERM. Redis queues get none: that needs paused workers, and a client that
 * times out during a paused pop loses its job.
 */
export function chooseBacklogSize({
  claims,
  jobMs,
}: Pick<Profile, "claims" | "jobMs">): { jobs: number; holdMs: number } | undefined {
  if (!claims?.isQueue) return undefined;

  const jobs = Math.min(MAX_BACKLOG_JOBS, Math.floor(MAX_BACKLOG_DURATION_MS / jobMs));
  return jobs > 1 ? { jobs, holdMs: MAX_WORKER_PAUSE_MS } : undefined;
}

/**
 * Builds up a backlog of a few jobs by pausing the workers' SQL, calls `aim` to prepare the faults, and then resumes
 * the workers.
 */
export async function withBacklog<Aimed>(
  testbed: ProfiledTestbed,
  aim: (hasBacklog: boolean) => Promise<Aimed>,
): Promise<Aimed> {
  const { plan, load, signal } = testbed;
  const { postgres } = testbed.servers;
  const size = chooseBacklogSize(testbed.profile);
  // Build a backlog only if jobs are enqueued without going through the workers, because the workers are paused while
  // it builds up.
  const addsSingleJobs = "command" in plan.work && "perSecond" in plan.work && !load.isClient();
  if (!size || !postgres || !addsSingleJobs) return await aim(false);
  const gates = listWorkers(plan).map((worker) => createTrafficGate(testbed, worker, "requests", [postgres.node]));
  try {
    await Promise.all(gates.map((each) => each.close()));
    await load.add(size.jobs, { isBurst: true });
    await until(signal, () => load.pending() === 0, size.holdMs);
    return await aim(true);
  } finally {
    await Promise.all(gates.map((each) => each.open()));
  }
}
