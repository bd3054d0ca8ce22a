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

/** The ends of the keys by which `listBullQueues` finds a queue. */
export const BULL_QUEUE_MARKERS = ["stalled-check", "id"];

/**
 * A queue shows itself by its worker's check for stalled jobs or, once it has had a job, by its counter and its events.
 */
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

/** Lists the starts, such as `shop:mail:`, for which `keys` has a key in each of these roles. */
export function listKeyStarts(keys: readonly string[], [role, ...others]: readonly [string, ...string[]]): string[] {
  return keys
    .flatMap((key) => (key.endsWith(`:${role}`) ? key.slice(0, -role.length) : []))
    .filter((keyStart) => others.every((other) => keys.includes(keyStart + other)));
}

/** The keys that the scripts of BullMQ and Bull use together, and that a program's own script is unlikely to. */
const SCRIPT_ROLES = [
  ["meta", "events"],
  ["meta-paused", "id"],
  ["stalled", "active"],
] as const;

/** Whether a command with these keys is one of the scripts that add, take and finish jobs. */
export const isBullScript = (keys: readonly string[]): boolean =>
  SCRIPT_ROLES.some((roles) => listKeyStarts(keys, roles).length > 0);

/** Whether only the periodic check for stalled jobs writes this key. */
export const isOfStalledCheck = (key: string): boolean => /:stalled(-check)?$/.test(key);

const READY_STATES = ["wait", "prioritized"];
const OPEN_STATES = [...READY_STATES, "active", "paused", "delayed", "waiting-children"];

/** Whether one of the queues has a job in one of these states. Redis deletes a state's key with its last job. */
function hasJobIn(states: readonly string[], keys: KeyCopies, keyStarts: readonly string[]): boolean {
  const names = listNames(keys);
  return keyStarts.some((keyStart) => states.some((state) => names.includes(keyStart + state)));
}

export const hasReadyJob = (keys: KeyCopies, keyStart: string): boolean => hasJobIn(READY_STATES, keys, [keyStart]);

/** Lists the queues that have got a job since `before`, which shows in their counters. */
export function listFedQueues(before: KeyCopies, now: KeyCopies): BullQueue[] {
  const changed = [...now].flatMap(([id, { key, dump }]) => (before.get(id)?.dump.equals(dump) ? [] : String(key)));
  return listBullQueues(now).filter(({ keyStart }) => changed.includes(`${keyStart}id`));
}

/**
 * Lists the queues, by the start of their keys, that got their first job after `queued`, and whose workers have
 * finished it.
 */
export const listFinishedFollowUps = (queued: KeyCopies, finished: KeyCopies): string[] =>
  listFedQueues(queued, finished)
    .map(({ keyStart }) => keyStart)
    .filter((keyStart) => !listNames(queued).includes(`${keyStart}id`) && !hasJobIn(OPEN_STATES, finished, [keyStart]));

/**
 * Whether a queue holds an open job, but no process has checked for stalled jobs. A process that does so starts with a
 * check.
 * @param seen the keys that have existed, and the words of the workers' commands
 */
export function lacksStalledCheck(keys: KeyCopies, seen: readonly string[]): boolean {
  const keyStarts = listBullQueues(keys).map(({ keyStart }) => keyStart);
  const hasChecked = [...listNames(keys), ...seen].some((name) => name.endsWith(":stalled-check"));
  return hasJobIn(["active", "delayed"], keys, keyStarts) && !hasChecked;
}

/** Finds the error of a job's last attempt in the workers' commands, which show it even if the job was then removed. */
export function findFinalError({ keyStart }: BullQueue, sent: readonly (readonly string[])[]): string | undefined {
  const words = sent.find((command) => command.includes(`${keyStart}failed`) && command.includes("failedReason"));
  return words && Buffer.from(words[words.indexOf("failedReason") + 1] ?? "", "latin1").toString();
}
