import { findKeys } from "../../redis/commands.ts";
import { waitUntil } from "../../service/clock.ts";
import type { Service } from "../../service/virtual/service.ts";
import { needsQueueMismatchCheck, QueueMismatchDetector } from "../infer/shared-keys.ts";
import type { QueueInspector } from "../infer/stored-work.ts";
import { NO_PROGRESS_TIMEOUT_MS } from "./simulated-testbed.ts";

/**
 * Returns a function that waits for a worker to access the producer's queue, and resolves with an error message if none
 * does. Call this before the workers start.
 */
export function createUnconsumedQueueCheck(
  { plan, place, clock }: Service,
  stored: QueueInspector,
): () => Promise<string | undefined> {
  if (!needsQueueMismatchCheck(plan)) return async () => undefined;
  const { traffic } = place.scene;
  const sharedKeys = new QueueMismatchDetector();
  traffic.onRequest = ({ actor, request }) => {
    const [name, ...args] = request?.words ?? [];
    if (name) sharedKeys.note(actor && !actor.isSpared ? "worker" : "producer", findKeys(name.toUpperCase(), args));
  };
  const describe = () => sharedKeys.describeUntaken(() => stored.open({ areJobsMissing: false }));
  return async () => {
    await waitUntil(clock, async () => !(await describe()), NO_PROGRESS_TIMEOUT_MS);
    traffic.onRequest = undefined;
    return describe();
  };
}
