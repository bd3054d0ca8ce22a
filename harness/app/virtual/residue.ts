// Finds leaks that a probe would miss, by comparing the servers' state after a trial with that after the baseline.

import { groupBy } from "../../core/collections.ts";
import { cut } from "../../core/secrets.ts";
import { count, duration, withoutIds } from "../../core/words.ts";
import { showStatement } from "../../postgres/statement-log.ts";
import type { Connection, Inventory } from "../../program/virtual/inventory.ts";
import { withTitles } from "../../traffic/timeline.ts";

export interface Leftover {
  /** Identifies the kind of leak across schedules and processes. */
  subject: string;
  /** Identifies one leaked resource. It changes whenever the resource is used. */
  identity: string;
  text: string;
}

export const findResidue = (baseline: Inventory, now: Inventory): Leftover[] => [
  ...findKeysWithoutTtl(baseline, now),
  ...findAbandonedConnections(now),
  ...findOpenTransactions(baseline, now),
  ...findAdvisoryLocks(baseline, now),
];

function findKeysWithoutTtl(baseline: Inventory, now: Inventory): Leftover[] {
  const lasting = new Set(baseline.keys.filter(({ expires }) => !expires).map(({ key }) => withoutIds(key)));
  const alwaysExpired = (pattern: string) => baseline.expiring.has(pattern) && !lasting.has(pattern);
  return now.keys
    .filter(({ key, expires }) => !expires && alwaysExpired(withoutIds(key)))
    .map(({ key }) => ({
      subject: `key ${withoutIds(key)}`,
      identity: `key ${key}`,
      text: `The key ${cut(key, 80)} has no TTL, so it stays for ever. Without faults, such keys always expire. Write a key and its TTL in one command, transaction or script.`,
    }));
}

/** A pool reuses idle connections, so an idle connection next to a newer one has leaked. */
function findAbandonedConnections({ connections, opened }: Inventory): Leftover[] {
  const replaces = (next: Connection, old: Connection) =>
    next.process === old.process &&
    next.server === old.server &&
    next.openedMs > old.activeMs &&
    next.kinds.has(old.last!.kind);
  const abandoned = connections.filter((old) => old.last?.wasStruck && opened.some((next) => replaces(next, old)));
  return [...groupBy(abandoned, ({ process, server }) => `${process} ${server}`).values()].map((same) => {
    const { process, server, last, openedMs, activeMs } = same[0]!;
    const which = same.length === 1 ? "a connection" : count(same.length, "connection");
    return {
      subject: `connection ${server} ${last!.kind}`,
      identity: `connection ${process} ${openedMs} ${activeMs}`,
      text: `${process} keeps ${which} to ${server} open and unused since its ${nameKind(last!.kind)}, and opens new ones. Give a client back to its pool, or close it, also after an error.`,
    };
  });
}

const nameKind = (kind: string): string => kind.replace(/ #\w+$/, "");

function findOpenTransactions(baseline: Inventory, now: Inventory): Leftover[] {
  const listOpen = ({ sessions }: Inventory) => sessions.filter(({ isInTransaction }) => isInTransaction);
  if (listOpen(now).length <= listOpen(baseline).length) return [];
  return listOpen(now).map(({ process, pid, step, sql }) => ({
    subject: "transaction",
    identity: `transaction ${pid} ${step}`,
    text: `A session of ${process} is idle in a transaction, after ${showStatement(sql)}. Send BEGIN and its COMMIT or ROLLBACK on one client, also after an error.`,
  }));
}

function findAdvisoryLocks(baseline: Inventory, now: Inventory): Leftover[] {
  const listHolders = ({ sessions }: Inventory) => sessions.filter(({ advisoryLockSql }) => advisoryLockSql);
  if (listHolders(now).length <= listHolders(baseline).length) return [];
  return listHolders(now).map(({ process, pid, advisoryLockSql }) => ({
    subject: "advisory lock",
    identity: `advisory lock ${pid}`,
    text: `A session of ${process} still has the advisory lock of ${showStatement(advisoryLockSql!)}.`,
  }));
}

export const describeResidue = (leftovers: readonly Leftover[]): Record<string, string> =>
  Object.fromEntries(leftovers.toReversed().map(({ subject, text }) => [subject, text]));

/** A process that fails without sending anything has given up on its server, or waits for something that never comes. */
export function describeSilences(
  { opened, connections }: Inventory,
  sinceMs: number,
  isMeant: (process: string, server: string) => boolean,
): string[] {
  const used = opened.filter(({ process, server, last }) => last && isMeant(process, server));
  return [...groupBy(used, ({ process, server }) => `${process} ${server}`).values()].flatMap((same) => {
    const { process, server, last, activeMs } = same.reduce((one, other) =>
      other.activeMs > one.activeMs ? other : one,
    );
    if (activeMs >= sinceMs) return [];
    const isOpen = connections.some((one) => one.process === process && one.server === server);
    const connection = isOpen ? ", though it has an open connection" : "";
    return `${process} has asked ${server} for nothing since ${duration(activeMs * 1e6)}${connection}. Its last command was ${withTitles(nameKind(last!.kind))}.`;
  });
}
