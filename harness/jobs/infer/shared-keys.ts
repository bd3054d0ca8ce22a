import type { AppPlan } from "../../service/plan.ts";

/**
 * Whether Redis keys are the only evidence that jobs reach the workers, because neither side effects nor HTTP responses
 * are observed.
 */
export const needsQueueMismatchCheck = ({ effects, http, work }: AppPlan): boolean =>
  !effects && !http && work.from !== "program";

/**
 * Checks that the workers use a key that the producer wrote. Activity alone proves nothing, since a worker on the wrong
 * queue polls too.
 */
export class QueueMismatchDetector {
  private readonly keys = { producer: new Map<string, () => boolean>(), worker: new Map<string, () => boolean>() };

  /**
   * Records the keys that a client used.
   * @param isConfirmed checks the sender later, because a worker's first command may be seen before its connection is
   * identified
   */
  note(sender: "producer" | "worker", keys: readonly string[], isConfirmed = (): boolean => true): void {
    for (const key of keys) this.keys[sender].set(key, isConfirmed);
  }

  /**
   * Returns an error message if jobs are waiting in a key that the producer wrote, but no worker has accessed any of
   * the producer's keys.
   */
  async describeUntaken(readOpen: () => Promise<ReadonlyMap<string, number>>): Promise<string | undefined> {
    const { producer, worker } = this.keys;
    const produced = [...producer].flatMap(([key, isConfirmed]) => (isConfirmed() ? key : []));
    if (produced.length === 0 || produced.some((key) => worker.has(key))) return undefined;
    const key = [...(await readOpen()).keys()].find((open) => produced.includes(open));
    return (
      key &&
      `Jobs are waiting in ${key}, but no worker has tried to fetch them. Check that the program uses this queue.`
    );
  }
}
