// Tells the steps of a job from the bookkeeping of its queue, and finds the lock among them.
import { withoutIds } from "../../core/words.ts";
import { hasRole } from "../../program/queues.ts";
import { findKeys } from "../../redis/commands.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import type { Catalog, TakenJob } from "../outcome.ts";
import { type Access, toTableResource } from "./access.ts";

type Sent = Pick<SeenCommand, "words">;

const listKeys = ({ words: [name = "", ...args] = [] }: Sent): string[] => findKeys(name.toUpperCase(), args);

function isQueueKey(key: string, { keys }: TakenJob): boolean {
  return hasRole("owns", key) || keys.some((own) => withoutIds(own) === withoutIds(key));
}

/** True for a command to Redis that names a key of the queue, or no key at all. */
export function isQueueCommand(command: Sent, job: TakenJob): boolean {
  if (!command.words) return false;
  const keys = listKeys(command);
  return keys.length === 0 || keys.some((key) => isQueueKey(key, job));
}

export const listOwnKeys = (command: Sent, job: TakenJob): string[] =>
  command.words && !isQueueCommand(command, job) ? listKeys(command) : [];

/** The tables that belong to a job's queue. If the queue library has its own schema, that is every table in it. */
export function listQueueTables({ tables }: TakenJob, catalog: Catalog): string[] {
  const schemas = tables.filter((table) => hasRole("owns", table)).map((table) => `${table.split(".", 1)[0]}.`);
  const others = Object.keys(catalog.tables).filter((table) => schemas.some((schema) => table.startsWith(schema)));
  return [...new Set([...tables, ...others])];
}

/** The commands of the workers that belong to the job itself. */
export function listSteps<Command extends SeenCommand & Access>(
  commands: readonly Command[],
  job: TakenJob,
  catalog: Catalog,
): Command[] {
  const queueTables = listQueueTables(job, catalog).map(toTableResource);
  const steps: Command[] = [];
  for (const command of commands.filter(({ at }) => job.groups.includes(at.process))) {
    const { sql, reads, writes, isWrite, at } = command;
    const subjects = [...reads, ...writes];
    const isBookkeeping =
      subjects.length > 0 && subjects.every((subject) => queueTables.includes(subject)) && job.library !== undefined;
    // A commit belongs to the statement before it.
    const isOwnCommit = isWrite && steps.some((step) => at.command.endsWith(` after ${step.at.command}`));
    const isStep =
      sql === undefined ? !isQueueCommand(command, job) : subjects.length > 0 ? !isBookkeeping : isOwnCommit;
    if (isStep) steps.push(command);
  }
  return steps;
}

export interface JobLock {
  name: string;
  /** The indexes of the steps that acquire and release the lock. If it is never released, `releasedAt` is the number of steps. */
  takenAt: number;
  releasedAt: number;
}

const ADVISORY_LOCK = /\bpg_(try_)?advisory_(xact_)?lock/i;
const ADVISORY_UNLOCK = /\bpg_advisory_unlock/i;

/** A guess that changes only the words of a finding: a lock is `SET NX`, an advisory lock, or a script on a key with such a name. */
export function findLock(steps: readonly SeenCommand[]): JobLock | undefined {
  const takesKey = (step: SeenCommand) => {
    const [name = "", ...args] = step.words ?? [];
    if (/^(eval|fcall)/i.test(name)) return listKeys(step).some((key) => /lock|mutex|semaphore/i.test(key));
    return /^setnx$/i.test(name) || (/^set$/i.test(name) && args.slice(2).some((word) => /^nx$/i.test(word)));
  };
  const takenAt = steps.findIndex((step) => takesKey(step) || ADVISORY_LOCK.test(step.sql ?? ""));
  if (takenAt < 0) return undefined;
  const [key] = steps[takenAt]!.words ? listKeys(steps[takenAt]!) : [];
  const releases = (step: SeenCommand) =>
    key === undefined
      ? ADVISORY_UNLOCK.test(step.sql ?? "")
      : /^(del|unlink|eval|fcall)/i.test(step.words?.[0] ?? "") && listKeys(step).includes(key);
  const releasedAt = steps.findLastIndex((step, index) => index > takenAt && releases(step));
  return {
    name: key === undefined ? "its advisory lock" : `its lock (${withoutIds(key)})`,
    takenAt,
    releasedAt: releasedAt < 0 ? steps.length : releasedAt,
  };
}
