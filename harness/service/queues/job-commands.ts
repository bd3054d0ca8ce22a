// Separates a job's own commands from its queue library's commands, and finds the job's lock among them.
import { replaceIdsWithWildcards } from "../../core/words.ts";
import { findKeys } from "../../redis/commands.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import { analyzeDataAccess, type DataAccess, toTableId } from "../data/access.ts";
import type { Catalog, DequeuedJob } from "../data/outcome.ts";
import { isBullScript } from "./bull-keys.ts";
import { hasRole } from "./queues.ts";

type RedisCommand = Pick<SeenCommand, "words">;

const listKeys = ({ words: [name = "", ...args] = [] }: RedisCommand): string[] => findKeys(name.toUpperCase(), args);

function isQueueKey(key: string, { keys }: DequeuedJob): boolean {
  return hasRole("owns", key) || keys.some((own) => replaceIdsWithWildcards(own) === replaceIdsWithWildcards(key));
}

/**
 * Whether a Redis command belongs to the queue library instead of the job's own code: it uses one of the queue's keys,
 * or no key.
 */
export function isQueueCommand(command: RedisCommand, job: DequeuedJob): boolean {
  if (!command.words) return false;
  const keys = listKeys(command);
  return keys.length === 0 || isBullScript(keys) || keys.some((key) => isQueueKey(key, job));
}

/**
 * Only the scripts with which Bull and BullMQ add a job use a queue's counter. A worker that sends one adds a follow-up
 * job.
 */
export function addsJob(command: RedisCommand): boolean {
  const keys = listKeys(command);
  return isBullScript(keys) && keys.some((key) => key.endsWith(":id"));
}

export const listNonQueueKeys = (command: RedisCommand, job: DequeuedJob): string[] =>
  command.words && !isQueueCommand(command, job) ? listKeys(command) : [];

/** The tables that belong to a job's queue. If the queue library has its own schema, that is every table in it. */
export function listQueueTables({ tables }: DequeuedJob, catalog: Catalog): string[] {
  const schemas = tables.filter((table) => hasRole("owns", table)).map((table) => `${table.split(".", 1)[0]}.`);
  const others = Object.keys(catalog.tables).filter((table) => schemas.some((schema) => table.startsWith(schema)));
  return [...new Set([...tables, ...others])];
}

/** The queue's tables and columns, as entries of an `ignore` list. */
export function listQueueFields(job: DequeuedJob, catalog: Catalog): string[] {
  const { row } = job;
  return listQueueTables(job, catalog).flatMap((table) =>
    table === row?.table && row.compared.length > 0 ? row.ignored.map((column) => `${table}.${column}`) : table,
  );
}

/** Names the data that a redelivery does not compare, for the report's "Not tested" list. */
export function describeQueueData({ sources, tables, row }: DequeuedJob): string {
  const names = [...new Set([...sources, ...tables])].map((name) =>
    name === row?.table && row.compared.length > 0 ? `${name} except ${row.compared.join(" and ")}` : name,
  );
  return `data assumed to belong to the queue (${names.join(", ")})`;
}

/**
 * Filters the workers' database commands down to those of the job's own code, dropping the queue library's bookkeeping.
 */
export function listJobCommands<Command extends SeenCommand & DataAccess>(
  commands: readonly Command[],
  job: DequeuedJob,
  catalog: Catalog,
): Command[] {
  const queueTables = listQueueTables(job, catalog).map(toTableId);
  const ownCatalog = { ...catalog, opaque: catalog.opaque.filter((name) => !catalog.opaqueOfQueues?.includes(name)) };
  function isBookkeeping(command: Command): boolean {
    const { reads, writes } = analyzeDataAccess(command, ownCatalog);
    return job.library !== undefined && [...reads, ...writes].every((subject) => queueTables.includes(subject));
  }
  const steps: Command[] = [];
  const stepNames = new Set<string>();
  for (const command of commands.filter(({ at }) => job.groups.includes(at.process))) {
    const { sql, reads, writes, isWrite, at } = command;
    // A COMMIT belongs to the job's own code, and not to the queue library, only if the preceding statement does.
    const isOwnCommit = () => isWrite && stepNames.values().some((name) => at.command.endsWith(` after ${name}`));
    const isStep =
      sql === undefined
        ? !isQueueCommand(command, job) || addsJob(command)
        : reads.length + writes.length > 0
          ? !isBookkeeping(command)
          : isOwnCommit();
    if (!isStep) continue;
    steps.push(command);
    stepNames.add(at.command);
  }
  return steps;
}

export const mayAcquireRedisLock = ({ words: [name = "", ...args] = [] }: Pick<SeenCommand, "words">): boolean =>
  /^(setnx|eval|fcall)/i.test(name) || (/^set$/i.test(name) && args.slice(2).some((word) => /^nx$/i.test(word)));

export interface JobLock {
  name: string;
  /**
   * The positions in the job's command list at which the lock is acquired and released. `releasedAt` is the list's
   * length if there is no release.
   */
  takenAt: number;
  releasedAt: number;
  /** Known only for a lock that SET takes. */
  ttlMs: number | undefined;
}

const ADVISORY_LOCK = /\bpg_(try_)?advisory_(xact_)?lock/i;
const ADVISORY_UNLOCK = /\bpg_advisory_unlock/i;

function readTtlMs({ words = [] }: RedisCommand): number | undefined {
  const at = /^set$/i.test(words[0] ?? "") ? words.findIndex((word, index) => index > 2 && /^[ep]x$/i.test(word)) : -1;
  return at < 0 ? undefined : Number(words[at + 1]) * (/^ex$/i.test(words[at]!) ? 1_000 : 1);
}

/**
 * Guesses the job's lock: `SET NX`, an advisory lock, or a script on a key named like a lock. The guess never changes a
 * verdict.
 */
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
    name: key === undefined ? "its advisory lock" : `its lock (${replaceIdsWithWildcards(key)})`,
    takenAt,
    ttlMs: readTtlMs(steps[takenAt]!),
    releasedAt: releasedAt < 0 ? steps.length : releasedAt,
  };
}
