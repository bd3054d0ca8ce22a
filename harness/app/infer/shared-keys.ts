import type { AppPlan } from "../../program/plan.ts";

/** Whether the run sees neither effects nor responses, and must check by Redis keys that jobs reach the workers. */
export const needsSharedKeys = ({ effects, http, work }: AppPlan): boolean =>
  !effects && !http && work.from !== "program";

/** Checks that the workers use a key that the producer wrote. Activity alone proves nothing, since a worker on the wrong queue polls too. */
export class SharedKeys {
  private readonly keys = { producer: new Map<string, () => boolean>(), worker: new Map<string, () => boolean>() };

  /** @param isConfirmed is asked later, because the first command of a worker may be seen before its connection is known */
  note(sender: "producer" | "worker", keys: readonly string[], isConfirmed = (): boolean => true): void {
    for (const key of keys) this.keys[sender].set(key, isConfirmed);
  }

  /** Says where the producer's jobs wait, if no worker has named any of its keys. */
  async describeUntaken(readOpen: () => Promise<ReadonlyMap<string, number>>): Promise<string | undefined> {
    const { producer, worker } = this.keys;
    const produced = [...producer].flatMap(([key, isConfirmed]) => (isConfirmed() ? key : []));
    if (produced.length === 0 || produced.some((key) => worker.has(key))) return undefined;
    const key = [...(await readOpen()).keys()].find((open) => produced.includes(open));
    return key && `Jobs wait in ${key}, but no worker has asked for them. Check that the program uses this queue.`;
  }
}
