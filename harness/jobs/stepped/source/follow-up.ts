// Captures a job that another job or an outbox adds to a Bull queue, so that it can be redelivered too. Redelivering
// only its origin proves little, because the queue drops a second job with the same id.
import { setTimeout as sleep } from "node:timers/promises";
import { listKeyCopies } from "../../../redis/key-copies.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { hasReadyJob } from "../../../service/queues/bull-keys.ts";
import { QueuedJob, takeSnapshot } from "../../../service/queues/queued-job.ts";
import { UntestableJob } from "./first-run.ts";

const STEP_INTERVAL_MS = 5;

/**
 * Steps the paused workers until the follow-up job is ready, and sets it aside while its origin finishes. The workers
 * end up paused.
 */
export async function captureFollowUp(deployment: Deployment, keyStart: string, timeoutMs: number): Promise<QueuedJob> {
  const { data, traffic, processes, testbed, options, signal } = deployment;
  const before = await takeSnapshot(data);
  for (const endMs = performance.now() + timeoutMs; !hasReadyJob(await listKeyCopies(data.redis), keyStart);) {
    if (performance.now() > endMs)
      throw new UntestableJob(
        `The follow-up job in ${keyStart}* was never seen waiting, so it was not redelivered. Test that queue with --bullmq.`,
      );
    traffic.gate.findNext(processes.listWorkerNames("any"))?.();
    await sleep(STEP_INTERVAL_MS, undefined, { signal });
    // Withdraw a blocking read again, or it would take the job as soon as it is added.
    await testbed.deliveries.holdWorkers();
  }
  const job = (await QueuedJob.read(data, before, new Map())).narrowToPrefix(keyStart);
  await job.remove();
  traffic.gate.open();
  await sleep(options.backgroundWindowMs, undefined, { signal });
  await processes.waitUntilIdle();
  await testbed.deliveries.holdWorkers();
  await job.put();
  return job;
}
