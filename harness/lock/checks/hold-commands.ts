import type { CommandDetail, HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import { capabilitiesOf, type RoundIndex } from "../../history/round-index.ts";
import { type Hold, holdsOf } from "./holds.ts";
import { carries } from "./key-replay/commands.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { ttlOf, valuesOf, writeOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { callerOfCommand, ownerOfWrite } from "./trace-senders.ts";
import { carriedOutNs } from "./trace-times.ts";
import { valueOwners } from "./value-owners.ts";

// What the command trace shows about a hold: its commands, its stored keys, its renewals and its TTL.

export interface TracedCommand {
  event: HistoryEvent;
  node: number;
}

/** The commands that clients sent, by the token that they carry. Commands that a script calls are left out. */
export const commandsByToken = oncePerObject((index: RoundIndex): ReadonlyMap<string, readonly TracedCommand[]> => {
  const { storedKeys } = serverKeys(index);
  const tokens = new Map(storedKeys.flatMap(({ value, token }) => [[value, token] as const, [token, token] as const]));
  const byToken = new Map<string, TracedCommand[]>();
  for (const event of index.trace) {
    const detail = event.detail as TraceDetail | undefined;
    if (detail?.kind !== "command" || detail.client === "lua" || detail.client === "fault") continue;
    const carried = valuesOf(detail).find((value) => tokens.has(value));
    if (carried === undefined) continue;
    const token = tokens.get(carried)!;
    const own = byToken.get(token);
    if (own) own.push({ event, node: detail.node });
    else byToken.set(token, [{ event, node: detail.node }]);
  }
  return byToken;
});

/**
 * The commands of a hold on each server, from the one that took the key. Earlier tries are left out: they belong to the time
 * of waiting, which may be as long as others hold the lock.
 */
export const commandsOfHold = oncePerObject((index: RoundIndex): ((hold: Hold) => TracedCommand[][]) => {
  const byToken = commandsByToken(index);
  const storedKeys = groupBy(serverKeys(index).storedKeys, ({ token }) => token);
  const atNs = carriedOutNs(index);
  return ({ acquire, key, startNs }) => {
    const token = acquire.end.token ?? "";
    const taken = storedKeys.get(token)?.filter((stored) => stored.key === key && atNs(stored.set) <= startNs) ?? [];
    const commands = byToken.get(token)?.filter(({ event }) => (event.key ?? key) === key) ?? [];
    return [...groupBy(commands, ({ node }) => String(node)).values()].flatMap((own) => {
      const set = taken.findLast(({ node }) => node === own[0]!.node)?.set;
      // In the trace, the call of a script stands before the commands that the script runs.
      const first = set
        ? own.findLastIndex(({ event }) => event.atNs <= set.atNs)
        : own.findIndex(({ event }) => atNs(event) > startNs);
      return first < 0 ? [] : [own.slice(first)];
    });
  };
});

/** The stored keys of one lock with one token, in the order of time. */
export const storedKeysOfToken = oncePerObject((index: RoundIndex) => {
  const byToken = groupBy(serverKeys(index).storedKeys, ({ key, token }) => `${key}\n${token}`);
  return (key: string, token = ""): readonly StoredKey[] => byToken.get(`${key}\n${token}`) ?? [];
});

/** The last stored key with the token of a hold, on any node. */
export const lastStoredKeyOf = (index: RoundIndex, { key, acquire }: Hold): StoredKey | undefined =>
  storedKeysOfToken(index)(key, String(acquire.end.token)).at(-1);

/**
 * The stored keys of a hold: on each node the key that was written for it. If several stored keys have its token, the
 * last one that was written before acquire returned counts.
 */
export const storedKeysOf = oncePerObject((index: RoundIndex): ((hold: Hold) => readonly StoredKey[]) => {
  const atNs = carriedOutNs(index);
  return (hold) => {
    const { key, acquire, startNs, errorNs } = hold;
    const own = storedKeysOfToken(index)(key, acquire.end.token);
    return [...groupBy(own, ({ node }) => String(node)).values()]
      .map((onNode) => onNode.findLast(({ set }) => atNs(set) <= startNs + errorNs) ?? onNode[0]!)
      .filter(
        ({ node, set }) => !triesFor(index)(hold).some((last) => last.node === node && atNs(last.event) > atNs(set)),
      );
  };
});

/**
 * The commands by which an acquire may have taken the key, for a lock that writes no tokens. The lock may try again
 * after it has given a key back. The trace has no replies, so it does not show which try got the key.
 */
export const triesFor = oncePerObject((index: RoundIndex): ((hold: Hold) => readonly TracedCommand[]) => {
  if (valueOwners(index).writesTokens) return () => [];
  const writes = index.trace.filter(({ detail }) => writeOf(detail as TraceDetail | undefined) !== undefined);
  const tries = groupBy(writes, ({ key = "" }) => key);
  const atNs = carriedOutNs(index);
  return ({ key, execution, acquire, startNs, errorNs }) =>
    (tries.get(key) ?? []).flatMap((event) => {
      const isWithin = atNs(event) >= (acquire.invoke?.atNs ?? 0) - errorNs && atNs(event) <= startNs + errorNs;
      const sender = isWithin ? ownerOfWrite(index, event) : undefined;
      const isOwn = isWithin && (sender === undefined || sender === execution.worker);
      return isOwn ? [{ event, node: (event.detail as CommandDetail).node }] : [];
    });
});

/** The renewals of a hold: commands with its token, between the grant and the call of release. */
export const renewalCommandsOf = oncePerObject((index: RoundIndex) => {
  const byToken = commandsByToken(index);
  const atNs = carriedOutNs(index);
  return ({ acquire, execution, startNs, endNs, endedBy }: Hold) => {
    const released = execution.releases.find(({ invoke }) => invoke && invoke.atNs >= startNs)?.invoke?.atNs;
    const untilNs = released ?? (endedBy === "lost" ? Number.POSITIVE_INFINITY : endNs);
    const own = byToken.get(acquire.end.token ?? "") ?? [];
    return own.filter(({ event }) => atNs(event) > startNs && atNs(event) < untilNs);
  };
});

/**
 * How the holds of a lock are renewed. A lock that declares no renewal still counts as `auto` if the trace shows that
 * it extends a key during a hold, or tries to extend an expired key.
 */
export const renewalOf = oncePerObject((index: RoundIndex): "auto" | "manual" | "none" => {
  const { renewal } = capabilitiesOf(index);
  if (renewal !== "none") return renewal;
  const atNs = carriedOutNs(index);
  // A worker that takes over an expired key may send the old token together with its own.
  const isTakeover = ({ detail }: HistoryEvent, { acquire: own }: Hold) =>
    holdsOf(index).some(
      ({ acquire: { end } }) =>
        end.token && end.token !== own.end.token && (detail as CommandDetail).args.includes(end.token),
    );
  const isExtended = holdsOf(index).some((hold) => {
    const commands = renewalCommandsOf(index)(hold).map(({ event }) => event);
    return storedKeysOf(index)(hold).some((stored) => {
      const { extensions, end } = stored;
      const isRenewal = (event: HistoryEvent) =>
        atNs(event) > hold.startNs &&
        atNs(event) < hold.endNs &&
        !isOfRival(index, event, hold, carries(event.detail as CommandDetail, stored));
      const isLateRenewal = (event: HistoryEvent) =>
        end?.how === "expired" &&
        atNs(event) > end.event.atNs &&
        !isTakeover(event, hold) &&
        !isOfRival(index, event, hold, false);
      return extensions.some(isRenewal) || commands.some(isLateRenewal);
    });
  });
  return isExtended ? "auto" : "none";
});

/**
 * Did another job send this command for the key of a hold? The connection does not show it if the job is of the same worker, or
 * never got the lock. Then the command belongs to a job that asks for the key just then.
 * @param showsOwner true: the command extended the key with the token of the holder, which no job does while it asks
 */
export function isOfRival(
  index: RoundIndex,
  event: HistoryEvent,
  { key, execution }: Hold,
  showsOwner: boolean,
): boolean {
  const caller = callerOfCommand(index, event);
  if (caller !== undefined && caller !== execution.worker) return true;
  if (showsOwner) return false;
  const atNs = carriedOutNs(index)(event);
  return [...index.executions.values()].some(
    (other) =>
      other !== execution &&
      other.key === key &&
      (caller === undefined || caller === other.worker) &&
      other.acquires.some(({ invoke, end }) => invoke && invoke.atNs <= atNs && (!end || end.atNs >= atNs)),
  );
}

/**
 * The different TTLs in the trace, ms, for a lock that chooses its own. Undefined: the lock uses the TTL of the plan, or there is
 * no trace.
 */
const chosenTtlsMs = oncePerObject((index: RoundIndex): readonly number[] | undefined => {
  if (!capabilitiesOf(index).choosesTtl) return undefined;
  const atNs = carriedOutNs(index);
  // A release may give the key another TTL, so that the key stays as a marker.
  const given = holdsOf(index).flatMap((hold) =>
    storedKeysOf(index)(hold).flatMap(({ set, extensions }) =>
      [set, ...extensions.filter((event) => atNs(event) < hold.endNs)].flatMap((event) => ttlOf(event) ?? []),
    ),
  );
  // If several workers asked at the same time, it is not known which of them wrote a key. Its TTL is known anyway.
  const all = given.length > 0 ? given : serverKeys(index).storedKeys.flatMap(({ set }) => ttlOf(set) ?? []);
  return all.length === 0 ? undefined : [...new Set(all)];
});

/** The longest TTL that the lock chose, ms. Other workers may have to wait this long after a holder has died. */
export function chosenTtlMs(index: RoundIndex): number | undefined {
  const chosen = chosenTtlsMs(index);
  return chosen && Math.max(...chosen);
}

/** The shortest TTL that a key gets, ms. A lock may give it another TTL when it is acquired than when it is renewed. */
export function shortestTtlMs(index: RoundIndex, { ttlMs }: LockPlan): number {
  return Math.min(...(chosenTtlsMs(index) ?? [ttlMs]));
}
