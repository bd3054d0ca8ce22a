/**
 * A lock that is always correct. It tests the checks: they must not find anything. Its server is part of the process
 * that runs the experiment, where no fault reaches it. A worker has a key until it releases it or its connection
 * closes. The messages are lines of JSON. Each request has one reply with the same id.
 */
export const MUTEX_SERVER = "mutex-server";

export type MutexRequest =
  { id: number; ask: "acquire"; key: string } | { id: number; ask: "release"; key: string; token: string };

export type MutexReply =
  /** `token` is 1 for the first grant, and grows with every grant of any key. */
  { id: number; reply: "granted"; token: number } | { id: number; reply: "refused" | "released" | "not-owner" };
