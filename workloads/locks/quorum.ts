import type { LockNode } from "../../harness/contracts/lock-adapter.ts";
import { connectNode, EXTEND_IF_OWNER, isServerRefusal, RELEASE_IF_OWNER, type WithScripts } from "./support.ts";

/**
 * One node's answer to a quorum lock's command. `silent` means that the node timed out. `pending` means that the other
 * nodes decided the outcome before this one answered.
 */
export type Vote = { node: number } & (
  | { vote: "yes" | "no" | "pending" }
  | { vote: "error" | "silent"; error: unknown }
);

export const majorityOf = (nodes: number): number => Math.floor(nodes / 2) + 1;

/**
 * The result of the votes. `yes`: a majority agreed. `no`: a majority cannot have agreed. `open`: a majority may have
 * agreed, since some nodes did not answer.
 */
export function outcomeOf(votes: readonly Vote[]): "yes" | "no" | "open" {
  const majority = majorityOf(votes.length);
  const count = (wanted: Vote["vote"]) => votes.filter(({ vote }) => vote === wanted).length;
  if (count("yes") >= majority) return "yes";
  return count("yes") + count("silent") + count("pending") >= majority ? "open" : "no";
}

/**
 * Collects the nodes' votes until a majority has agreed, or a majority is no longer possible.
 * @returns one vote per node, in the order of the nodes
 */
export function gatherVotes(pending: readonly Promise<Vote>[]): Promise<Vote[]> {
  const votes: Vote[] = pending.map((_, index) => ({ node: index + 1, vote: "pending" }));
  const majority = majorityOf(pending.length);
  let yes = 0;
  let answered = 0;
  return new Promise((resolve) => {
    for (const [index, promise] of pending.entries()) {
      void promise.then((vote) => {
        votes[index] = vote;
        answered += 1;
        if (vote.vote === "yes") yes += 1;
        const decided = yes >= majority || yes + (pending.length - answered) < majority;
        if (decided || answered === pending.length) resolve([...votes]);
      });
    }
  });
}

/**
 * One of Redlock's independent nodes. Each call resolves within its time limit, with `silent` if the node did not
 * answer.
 */
export interface RedlockNode {
  /** The Redis node's number, starting at 1. */
  node: number;
  db: number;
  set(key: string, token: string, ttlMs: number, limitMs: number): Promise<Vote>;
  extend(key: string, token: string, ttlMs: number, limitMs: number): Promise<Vote>;
  release(key: string, token: string, limitMs: number): Promise<Vote>;
  close(): void;
}

/** How long `createLock` waits for a node to connect. After that, the lock works without the node until it comes up. */
const CONNECT_LIMIT_MS = 2_000;

const LONGEST_RECONNECT_PAUSE_MS = 1_000;

/**
 * Connects to one Redlock node. Commands fail immediately while it is down, and are never resent, because a late SET
 * would only block other clients.
 */
export async function connectRedlockNode(node: LockNode, index: number): Promise<RedlockNode> {
  const client = connectNode(
    node,
    {},
    {
      lazyConnect: true,
      enableOfflineQueue: false,
      autoResendUnfulfilledCommands: false,
      maxRetriesPerRequest: 0,
      retryStrategy: (times) => Math.min(50 * times, LONGEST_RECONNECT_PAUSE_MS),
      scripts: {
        extendIfOwner: { lua: EXTEND_IF_OWNER, numberOfKeys: 1 },
        releaseIfOwner: { lua: RELEASE_IF_OWNER, numberOfKeys: 1 },
      },
    },
  ) as WithScripts<"extendIfOwner" | "releaseIfOwner">;
  await within(CONNECT_LIMIT_MS, client.connect()).catch(() => {});

  async function vote(limitMs: number, question: () => Promise<unknown>, yes: unknown): Promise<Vote> {
    if (client.status !== "ready") {
      return { node: index, vote: "error", error: new Error(`not connected (${client.status})`) };
    }
    try {
      return { node: index, vote: (await within(limitMs, question())) === yes ? "yes" : "no" };
    } catch (error) {
      return { node: index, vote: isServerRefusal(error) ? "error" : "silent", error };
    }
  }

  return {
    node: index,
    db: node.db,
    set: (key, token, ttlMs, limitMs) => vote(limitMs, () => client.set(key, token, "PX", ttlMs, "NX"), "OK"),
    extend: (key, token, ttlMs, limitMs) => vote(limitMs, () => client.extendIfOwner(key, token, ttlMs), 1),
    release: (key, token, limitMs) => vote(limitMs, () => client.releaseIfOwner(key, token), 1),
    close: () => client.disconnect(),
  };
}

function within<Value>(limitMs: number, promise: Promise<Value>): Promise<Value> {
  let timer: NodeJS.Timeout;
  const limit = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`no answer within ${limitMs} ms`)), limitMs);
  });
  return Promise.race([promise, limit]).finally(() => clearTimeout(timer));
}

/**
 * How long a quorum lock is valid after its majority was counted, in ms. Zero or less: it is not valid. The drift
 * allowance is 1 % of the TTL plus 2 ms, since Redis expires keys to the millisecond and clocks run at slightly
 * different speeds. Source: redis.io, "Distributed Locks with Redis", and its Ruby reference implementation.
 */
export function validityMs(ttlMs: number, elapsedMs: number): number {
  return ttlMs - elapsedMs - (ttlMs * 0.01 + 2);
}
