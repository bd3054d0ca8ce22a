// Reads the state of Bull and BullMQ queues from their keys, whatever their prefix.
import type { KeyCopies } from "../../redis/key-copies.ts";

export interface BullQueue {
  db: number;
  prefix: string;
  name: string;
  /** What all of the queue's keys start with, such as `bull:mail:`. */
  keyStart: string;
}

const listNames = (keys: KeyCopies): string[] => [...keys.values()].map(({ key }) => String(key));

/** A queue shows itself by its worker's check for stalled jobs or, once it has had a job, by its counter and its events. */
export function listBullQueues(keys: KeyCopies): BullQueue[] {
  const names = listNames(keys);
  const queues = new Map<string, BullQueue>();
  for (const { db, key } of keys.values()) {
    const [, prefix = "", name, role] = /^(.+):([^:]+):(stalled-check|id)$/.exec(String(key)) ?? [];
    const keyStart = `${prefix}:${name}:`;
    if (name && (role !== "id" || prefix === "bull" || names.includes(`${keyStart}events`)))
      queues.set(keyStart, { db, prefix, name, keyStart });
  }
  return [...queues.values()];
}

/** Whether only the periodic check for stalled jobs writes this key. */
export const isOfStalledCheck = (key: string): boolean => /:stalled(-check)?$/.test(key);

export const READY_STATES = ["wait", "prioritized"];
export const OPEN_STATES = [...READY_STATES, "active", "paused", "delayed", "waiting-children"];

/** Whether one of the queues has a job in one of these states. Redis deletes a state's key with its last job. */
export function hasJobIn(states: readonly string[], keys: KeyCopies, queues = listBullQueues(keys)): boolean {
  const names = listNames(keys);
  return queues.some(({ keyStart }) => states.some((state) => names.includes(keyStart + state)));
}

/** Finds the error of a job's last attempt in the workers' commands, which show it even if the job was then removed. */
export function findFinalError({ keyStart }: BullQueue, sent: readonly (readonly string[])[]): string | undefined {
  const words = sent.find((command) => command.includes(`${keyStart}failed`) && command.includes("failedReason"));
  return words && Buffer.from(words[words.indexOf("failedReason") + 1] ?? "", "latin1").toString();
}
