// Tracks whether the code under test is running, so that its network and file access can be blocked without affecting the program that
// called Holdfast.
import { AsyncLocalStorage } from "node:async_hooks";
import { runningReplica } from "./time.ts";

interface GuardScope {
  isActive: boolean;
}

/** In Holdfast's own worker threads, I/O is restricted for the whole thread, which is faster than tracking async context. */
const threadScope: GuardScope = { isActive: false };
/** In the caller's thread, I/O is restricted by async context: only for the tested module, and the timers and callbacks that it starts. */
const asyncScope = new AsyncLocalStorage<GuardScope>();

export const isGuardedCode = (): boolean =>
  runningReplica() !== undefined || (asyncScope.getStore() ?? threadScope).isActive;

/** Runs `work` with network and file access restricted. Async work that it starts stays restricted until `liftGuards` is called. */
export function runAsGuardedCode<Value>(work: () => Value, ownsThread: boolean): Value {
  if (!ownsThread) return asyncScope.run({ isActive: true }, work);
  threadScope.isActive = true;
  return work();
}

/**
 * Lifts the restrictions on network and file access. A CRDT adapter needs real I/O if its replicas run in another process or in a
 * database.
 */
export function liftGuards(): void {
  (asyncScope.getStore() ?? threadScope).isActive = false;
}
