import type { AppPlan } from "../../program/plan.ts";

/** Whether only the keys can show that jobs reach the workers. Otherwise effects or answers do. */
export const needsSharedKeys = ({ effects, http, work }: AppPlan): boolean =>
  !effects && !http && work.from !== "program";

/** Whether the producer and the workers meet in Redis. A worker of another queue is busy too, with polls and heartbeats. */
export class SharedKeys {
  private readonly keys = { producer: new Set<string>(), worker: new Set<string>() };
  private haveMet = false;

  note(sender: "producer" | "worker", keys: readonly string[]): void {
    if (this.haveMet) return;
    for (const key of keys) this.keys[sender].add(key);
    this.haveMet = keys.some((key) => this.keys.producer.has(key) && this.keys.worker.has(key));
  }

  /** Says where the producer's jobs wait, if no worker has named any of its keys. */
  async describeUntaken(readOpen: () => Promise<ReadonlyMap<string, number>>): Promise<string | undefined> {
    if (this.haveMet || this.keys.producer.size === 0) return undefined;
    const key = [...(await readOpen()).keys()].find((open) => this.keys.producer.has(open));
    return key && `Jobs wait in ${key}, but no worker has asked for them. Check that the program uses this queue.`;
  }
}
