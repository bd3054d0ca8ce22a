import type { HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import { MIN_TOKEN_LENGTH, writeOf } from "./redis-commands.ts";
import { ownerOfWrite } from "./trace-senders.ts";
import { COMMAND_TIME_ERROR_NS, carriedOutNs } from "./trace-times.ts";

/** A call of acquire that got the lock. */
interface GrantedCall {
  key: string;
  worker: number;
  token: string;
  calledNs: number;
  returnedNs: number;
}

/**
 * Finds out for which hold a value was written in Redis. Many locks write their token as it is. Some write more than the token
 * (`token:expiry`, JSON with a host name). Others write no token at all: then the time of the call shows whose value it is.
 */
export interface ValueOwners {
  /** Does the lock write the tokens that `acquire` returned, alone or as a part of a value? */
  writesTokens: boolean;
  /** The token of the hold for which this value was written. Undefined if no hold is known. */
  tokenOf(written: HistoryEvent, value: string): string | undefined;
  /** Were these two values written for different workers? False if that is not known. */
  areOfDifferentWorkers(one: HistoryEvent, other: HistoryEvent): boolean;
  /** True if the values have no tokens, and several granted calls were under way during this write. */
  hasSeveralPossibleWriters(written: HistoryEvent): boolean;
  /**
   * Was the lock granted by this SET NX? A lock that waits tries again with the same token. Only its last try before the grant took
   * the key.
   */
  wasGrantedBy(written: HistoryEvent, value: string): boolean;
}

export const valueOwners = oncePerObject((index: RoundIndex): ValueOwners => {
  const calls = [...index.executions.values()].flatMap((execution) =>
    execution.acquires.flatMap(({ invoke, end }): GrantedCall[] => {
      const key = end?.key ?? execution.key;
      if (end?.phase !== "ok" || end.token === undefined || key === undefined) return [];
      const { worker } = execution;
      return [{ key, worker, token: end.token, calledNs: invoke?.atNs ?? end.atNs, returnedNs: end.atNs }];
    }),
  );
  const byKey = groupBy(calls, ({ key }) => key);
  const byToken = groupBy(calls, ({ key, token }) => `${key}\n${token}`);
  const named = (key: string, value: string) =>
    byToken.has(`${key}\n${value}`) ? value : byKey.get(key)?.find(({ token }) => isSameToken(token, value))?.token;
  const writesTokens = index.trace.some(({ key = "", detail }) => {
    const write = writeOf(detail as TraceDetail | undefined);
    return write !== undefined && named(key, write.value) !== undefined;
  });
  const doneNs = carriedOutNs(index);
  const callsDuring = (written: HistoryEvent): GrantedCall[] => {
    const atNs = doneNs(written);
    const sender = ownerOfWrite(index, written);
    const writers = (marginNs: number) =>
      (byKey.get(written.key ?? "") ?? []).filter(
        ({ worker, calledNs, returnedNs }) =>
          (sender === undefined || sender === worker) && calledNs <= atNs && atNs <= returnedNs + marginNs,
      );
    // The next holder may write its key right after a short hold.
    return [writers(0), writers(COMMAND_TIME_ERROR_NS)].find(({ length }) => length > 0) ?? [];
  };
  const tokenOf = (written: HistoryEvent, value: string): string | undefined => {
    const { key = "" } = written;
    const token = named(key, value);
    if (token !== undefined || writesTokens) return token;
    const during = callsDuring(written);
    return during.length === 1 ? during[0]!.token : undefined;
  };

  const refusedTries = new Set<HistoryEvent>();
  const lastTries = new Map<string, HistoryEvent>();
  for (const event of index.trace) {
    const { key = "", detail } = event;
    const write = writeOf(detail as TraceDetail | undefined);
    const token = write?.onlyIf === "absent" ? named(key, write.value) : undefined;
    if (token === undefined) continue;
    const place = `${detail?.node} ${detail?.physicalKey} ${token}`;
    const before = lastTries.get(place);
    lastTries.set(place, event);
    if (!before) continue;
    const isGrantedBetween = ({ returnedNs }: GrantedCall) =>
      doneNs(before) <= returnedNs && returnedNs < doneNs(event);
    if (!byToken.get(`${key}\n${token}`)?.some(isGrantedBetween)) refusedTries.add(before);
  }
  return {
    writesTokens,
    tokenOf,
    areOfDifferentWorkers(one, other) {
      const [first, second] = [ownerOfWrite(index, one), ownerOfWrite(index, other)];
      return first !== undefined && second !== undefined && first !== second;
    },
    hasSeveralPossibleWriters: (written) => !writesTokens && callsDuring(written).length > 1,
    wasGrantedBy: (written, value) => tokenOf(written, value) !== undefined && !refusedTries.has(written),
  };
});

/** Do two texts mean the same hold? They do if they are equal, or if one contains the other as a whole word. */
export function isSameToken(one: string, other: string): boolean {
  if (one === other) return true;
  const [long, short] = one.length > other.length ? [one, other] : [other, one];
  if (short.length < MIN_TOKEN_LENGTH || /^\d+$/.test(short)) return false;
  const at = long.indexOf(short);
  if (at < 0) return false;
  // The trace cuts long arguments, so these may end within a word.
  return !isInWord(long, at) && (short.length >= CUT_LENGTH || !isInWord(long, at + short.length));
}

/** The trace never cuts an argument to fewer characters than this. */
const CUT_LENGTH = 64;

/** Does this position lie within a word? */
function isInWord(text: string, at: number): boolean {
  return at > 0 && /^[a-z0-9]{2}$/i.test(text.slice(at - 1, at + 1));
}
