// Finds leaked keys, connections, transactions and locks, by comparing the servers' state after a fault with their
// state after the fault-free run.

import { maxBy } from "../../core/collections.ts";
import { redactAndTruncate } from "../../core/secrets.ts";
import { formatCountWithNoun, formatMilliseconds, replaceIdsWithWildcards } from "../../core/words.ts";
import { showStatement } from "../../postgres/statement-log.ts";
import type { Connection, Inventory } from "../../service/virtual/inventory.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";

export interface Leak {
  /** A key that groups the same kind of leak across test runs and processes, so that it is reported once. */
  subject: string;
  /**
   * Identifies the leaked resource and its last use. If this value is unchanged after a wait, the resource is really
   * abandoned.
   */
  identity: string;
  text: string;
}

export const findLeaks = (baseline: Inventory, now: Inventory): Leak[] => [
  ...findKeysWithoutTtl(baseline, now),
  ...findAbandonedConnections(now),
  ...findOpenTransactions(baseline, now),
  ...findAdvisoryLocks(baseline, now),
];

/** A leaked key does its harm only to a later job with the same name, so repeating its fault shows nothing. */
export const isKeyLeak = ({ subject }: Leak): boolean => subject.startsWith("key ");

function findKeysWithoutTtl(baseline: Inventory, now: Inventory): Leak[] {
  const lasting = new Set(
    baseline.keys.filter(({ expires }) => !expires).map(({ key }) => replaceIdsWithWildcards(key)),
  );
  const alwaysExpired = (pattern: string) => baseline.expiring.has(pattern) && !lasting.has(pattern);
  return now.keys
    .filter(({ key, expires }) => !expires && alwaysExpired(replaceIdsWithWildcards(key)))
    .map(({ key }) => ({
      subject: `key ${replaceIdsWithWildcards(key)}`,
      identity: `key ${key}`,
      text: `The key ${redactAndTruncate(key, 80)} has no TTL, so it never expires. Without faults, such keys always expire.`,
    }));
}

/**
 * Finds leaked connections. A pool reuses idle connections, so one that stays idle after a fault while a newer one is
 * opened has leaked.
 */
function findAbandonedConnections({ connections, opened }: Inventory): Leak[] {
  const replaces = (next: Connection, old: Connection) =>
    next.process === old.process &&
    next.server === old.server &&
    next.openedMs > old.activeMs &&
    next.kinds.has(old.last!.kind);
  const abandoned = connections.filter((old) => old.last?.wasStruck && opened.some((next) => replaces(next, old)));
  return [...Map.groupBy(abandoned, ({ process, server }) => `${process} ${server}`).values()].map((same) => {
    const { process, server, last, openedMs, activeMs } = same[0]!;
    const which = same.length === 1 ? "a connection" : formatCountWithNoun(same.length, "connection");
    return {
      subject: `connection ${server} ${last!.kind}`,
      identity: `connection ${process} ${openedMs} ${activeMs}`,
      text: `${process} keeps ${which} to ${server} open and unused since its ${stripHashSuffix(last!.kind)}, and opens new ones. Release each client to its pool or close it, even after an error.`,
    };
  });
}

const stripHashSuffix = (kind: string): string => kind.replace(/ #\w+$/, "");

function findOpenTransactions(baseline: Inventory, now: Inventory): Leak[] {
  const listOpen = ({ sessions }: Inventory) => sessions.filter(({ isInTransaction }) => isInTransaction);
  if (listOpen(now).length <= listOpen(baseline).length) return [];
  return listOpen(now).map(({ process, pid, step, sql }) => ({
    subject: "transaction",
    identity: `transaction ${pid} ${step}`,
    text: `A session of ${process} is idle in a transaction, after ${showStatement(sql)}. Send BEGIN and its COMMIT or ROLLBACK on the same client, even after an error.`,
  }));
}

function findAdvisoryLocks(baseline: Inventory, now: Inventory): Leak[] {
  const listHolders = ({ sessions }: Inventory) => sessions.filter(({ advisoryLockSql }) => advisoryLockSql);
  if (listHolders(now).length <= listHolders(baseline).length) return [];
  return listHolders(now).map(({ process, pid, advisoryLockSql }) => ({
    subject: "advisory lock",
    identity: `advisory lock ${pid}`,
    text: `A session of ${process} still holds the advisory lock that it took with ${showStatement(advisoryLockSql!)}.`,
  }));
}

export const describeLeaks = (leftovers: readonly Leak[]): Record<string, string> =>
  Object.fromEntries(leftovers.toReversed().map(({ subject, text }) => [subject, text]));

/**
 * Describes processes that have sent a server nothing since `sinceMs`. They have either given up on it, or are waiting
 * forever.
 */
export function describeInactivity(
  { opened, connections }: Inventory,
  sinceMs: number,
  isMeant: (process: string, server: string) => boolean,
): string[] {
  const used = opened.filter(({ process, server, last }) => last && isMeant(process, server));
  return [...Map.groupBy(used, ({ process, server }) => `${process} ${server}`).values()].flatMap((same) => {
    const { process, server, last, activeMs } = maxBy(same, (one) => one.activeMs);
    if (activeMs >= sinceMs) return [];
    const isOpen = connections.some((one) => one.process === process && one.server === server);
    const connection = isOpen ? ", though it has an open connection" : "";
    return `${process} has not polled ${server} since ${formatMilliseconds(activeMs)}${connection}. Its last command was ${withLuaScriptTitles(stripHashSuffix(last!.kind))}.`;
  });
}
