// Makes two workers claim one row at the same time. A claim such as `UPDATE … FROM (SELECT … LIMIT 10) RETURNING` is
// one statement, so no pause can fall inside it. Holdfast locks the row instead, until both statements have selected it
// and wait for the lock.
import { setTimeout as sleep } from "node:timers/promises";
import { measureSlowdown } from "../clock.ts";
import type { DequeuedJob } from "../data/outcome.ts";
import type { JobDeliveryController } from "./deliveries.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";

/** How long the row stays locked at most. A longer wait could hit the workers' statement timeouts. */
const MAX_LOCK_MS = 3_000;
const POLL_INTERVAL_MS = 10;

/** Resolves with whether two workers asked for a job while its row was locked. */
export async function raceForClaim(
  { traffic, processes, data, signal }: TestbedDependencies,
  deliveries: JobDeliveryController,
  facts: DequeuedJob,
): Promise<boolean> {
  const { job, claimKind } = deliveries.recordedJob!;
  await deliveries.holdWorkers();
  await job.put();
  // Each worker's next poll is held, so that the polls begin together.
  await deliveries.waitForPoll(facts, "first");
  await deliveries.waitForPoll(facts, "second");
  const unlock = await job.lockRows();
  traffic.addTimelineEntry("another session", "life", "locks the job's row");
  traffic.describesStatements = true;
  const sentBefore = traffic.log.commands.length;
  traffic.gate.open();
  let isContested = false;
  try {
    for (const endMs = performance.now() + MAX_LOCK_MS * measureSlowdown(); performance.now() < endMs;) {
      await sleep(POLL_INTERVAL_MS, undefined, { signal });
      const claims = traffic.log.commands.slice(sentBefore).filter(({ kind }) => kind === claimKind);
      isContested = new Set(claims.map(({ sender }) => sender)).size > 1;
      const waiters = await data.countLockWaiters();
      if (waiters > 1 || (isContested && waiters === 0 && !traffic.hasPendingCommand("postgres"))) break;
    }
    traffic.gate.close(processes.listWorkerNames("any"));
    const waiters = await data.countLockWaiters();
    isContested ||= waiters > 1;
  } finally {
    await unlock();
  }
  traffic.addTimelineEntry("another session", "life", "releases the row");
  await deliveries.holdWorkers();
  // Workers that skipped the locked row may wait for a notification, or for a rare poll.
  if (await job.isUntouched()) {
    await job.notify();
    await deliveries.offerKnown(job, facts, "any");
  }
  deliveries.expectEndings(Number.POSITIVE_INFINITY);
  traffic.gate.open();
  await deliveries.awaitLastStep(sentBefore);
  return isContested;
}
