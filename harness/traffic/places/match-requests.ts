import { groupBy } from "../../core/collections.ts";
import type { CallOrigin } from "./origins.ts";
import { readSourceLine } from "./places.ts";

/** A packet that a process received on a socket. */
export interface SocketRead {
  socket: object;
  tick: number;
  event: number;
  hasSettled: boolean;
}

/** A packet that a process sent. */
export interface SocketWrite {
  socket: object;
  process: object;
  tick: number;
  origin: CallOrigin;
  /** True if Node's HTTP hooks identified the call site, so no heuristic matching is needed. */
  isExact: boolean;
  /** The last packet received on the same socket before this write. */
  after: SocketRead | undefined;
  /** The number of requests in the packet. */
  requests: number;
}

/** A promise created with `new Promise`, which may be waiting for a request's reply. */
export interface TrackedPromise {
  process: object;
  origin: CallOrigin;
  tick: number;
  settledTick: number;
  /** The received packet that was being processed when the promise settled. */
  settledBy?: SocketRead | undefined;
}

/** A Redis command, SQL statement or HTTP request that is to be traced to the source line that sent it. */
export interface SentRequest {
  write: SocketWrite;
  /** The command name, SQL verb or HTTP method. */
  name: string;
  /** The request's first bytes, as text. */
  text: string;
  /** The timeline entries that receive this request's source line and caller. */
  shownBy: { place?: string | undefined; caller?: string | undefined }[];
  origin?: CallOrigin | undefined;
}

/** The maximum number of pending promises, oldest first, to compare with one request. */
const MAX_CANDIDATES = 200;

const waitsAt = (waiter: TrackedPromise, { tick }: SocketWrite): boolean =>
  waiter.tick < tick && tick < waiter.settledTick;

/** Assigns each request a call site: that of its matching promise, or else that of the socket write. */
export function matchRequestsToCallSites(requests: readonly SentRequest[], waiters: readonly TrackedPromise[]): void {
  const inOrder = requests.toSorted((a, b) => a.write.tick - b.write.tick);
  const open = inOrder.filter(({ write }) => !write.isExact);
  const matched = matchAnswered(open, waiters);
  const makers = new Set([...matched.values()].map(({ origin }) => origin.maker));
  const taken = new Set(matched.values());
  const free = groupBy(
    waiters.filter((waiter) => !taken.has(waiter)),
    ({ process }) => process,
  );
  for (const [process, own] of groupBy(open, ({ write }) => write.process)) {
    matchResent(own, matched);
    matchByWords(own, matched, { free: free.get(process) ?? [], makers });
    matchResent(own, matched);
  }
  for (const request of inOrder) {
    const { write } = request;
    const isPlain = write.origin.isDirect && write.requests === 1;
    const origin = isPlain ? write.origin : (matched.get(request)?.origin ?? write.origin);
    request.origin = origin;
    for (const shown of request.shownBy)
      Object.assign(shown, { place: origin.call ?? origin.library, caller: origin.caller });
  }
}

type Matched = Map<SentRequest, TrackedPromise>;

/**
 * Matches requests to promises by order: on one connection, replies settle promises in the order in which the requests
 * were sent.
 */
function matchAnswered(requests: readonly SentRequest[], waiters: readonly TrackedPromise[]): Matched {
  const matched: Matched = new Map();
  const answered = waiters.filter(({ settledBy }) => settledBy).sort((a, b) => a.settledTick - b.settledTick);
  const bySocket = groupBy(answered, ({ settledBy }) => settledBy!.socket);
  for (const [socket, own] of groupBy(requests, ({ write }) => write.socket)) {
    const settled = bySocket.get(socket) ?? [];
    let next = 0;
    for (const [index, request] of own.entries()) {
      // Skip a request whose reply settled no promise: it is a handshake or a callback-style call, and has no promise
      // to match.
      const reply = own[index + 1]?.write.after;
      if (reply && reply.tick > request.write.tick && !reply.hasSettled) continue;
      while (next < settled.length && settled[next]!.settledBy!.tick < request.write.tick) next += 1;
      if (next < settled.length && waitsAt(settled[next]!, request.write)) matched.set(request, settled[next++]!);
    }
  }
  return matched;
}

/**
 * Matches resent requests: identical bytes on another connection, while the same promise is pending, belong to the same
 * call.
 */
function matchResent(requests: readonly SentRequest[], matched: Matched): void {
  for (const same of groupBy(requests, ({ text }) => text).values()) {
    for (const [index, request] of same.entries()) {
      if (matched.has(request)) continue;
      const near = same.slice(Math.max(0, index - MAX_CANDIDATES), index + MAX_CANDIDATES);
      const here = near.filter(({ write }) => write.socket === request.write.socket).map((one) => matched.get(one));
      const waiter = near
        .map((one) => matched.get(one))
        .find((one) => one && waitsAt(one, request.write) && !here.includes(one));
      if (waiter) matched.set(request, waiter);
    }
  }
}

interface Unmatched {
  /** The process's promises that are not yet matched to a request, oldest first. */
  free: TrackedPromise[];
  /** The source locations at which client libraries create their request promises. */
  makers: ReadonlySet<string | undefined>;
}

/**
 * Fallback for unanswered or batched requests: picks the pending promise whose source line shares the most words with
 * the request. The oldest wins a tie.
 */
function matchByWords(requests: readonly SentRequest[], matched: Matched, { free, makers }: Unmatched): void {
  let waiting: TrackedPromise[] = [];
  let next = 0;
  for (const request of requests) {
    const known = matched.get(request);
    if (known?.origin.call) continue;
    while (next < free.length && free[next]!.tick < request.write.tick) waiting.push(free[next++]!);
    waiting = waiting.filter((waiter) => waitsAt(waiter, request.write));
    const words = new Set(splitWords(request.text));
    let [best, most]: [TrackedPromise | undefined, number] = [undefined, 0];
    for (const waiter of waiting.slice(0, MAX_CANDIDATES)) {
      const { call, maker, isDirect } = waiter.origin;
      const written = new Set(call === undefined ? [] : splitWords(readSourceLine(call)));
      const isNamed = isDirect && written.has(request.name.toLowerCase());
      const isOfClient = !known && makers.has(maker);
      if (!isNamed && !isOfClient) continue;
      const shared = [...written].filter((word) => words.has(word)).length;
      // Shared words count only if the source line contains the command's name, because a matching key alone is weak
      // evidence.
      const score = 100 * Number(isOfClient) + (isNamed ? 10 + shared : 0);
      if (score > most) [best, most] = [waiter, score];
    }
    if (!best) continue;
    matched.set(request, best);
    waiting.splice(waiting.indexOf(best), 1);
  }
}

const splitWords = (text: string): string[] => text.toLowerCase().match(/[a-z]{2,}/g) ?? [];
