import { waitUntil } from "../../program/clock.ts";
import type { Service } from "../../program/virtual/service.ts";
import { findKeys } from "../../redis/commands.ts";
import { needsSharedKeys, SharedKeys } from "../infer/shared-keys.ts";
import type { StoredWork } from "../infer/stored-work.ts";
import { NO_PROGRESS_TIMEOUT_MS } from "./testbed.ts";

/**
 * Watches the keys from before the workers start. Returns the function that waits for a worker to ask for the producer's jobs,
 * and says where they are if none does.
 */
export function watchUntakenJobs(
  { plan, place, clock }: Service,
  stored: StoredWork,
): () => Promise<string | undefined> {
  if (!needsSharedKeys(plan)) return async () => undefined;
  const { traffic } = place.scene;
  const sharedKeys = new SharedKeys();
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
