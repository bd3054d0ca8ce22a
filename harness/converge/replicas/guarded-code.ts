// Tracks whose code is running, so that the network guard and the file guard apply to a definition, but not to the program that called Holdfast.
import { AsyncLocalStorage } from "node:async_hooks";
import { runningReplica } from "./time.ts";

interface GuardScope {
  isActive: boolean;
}

/** A thread that Holdfast owns is guarded as a whole, which is faster than tracking async context. */
const threadScope: GuardScope = { isActive: false };
/** In the caller's thread, the guards follow a module's top-level code into the timers and callbacks that it starts. */
const asyncScope = new AsyncLocalStorage<GuardScope>();

export const isGuardedCode = (): boolean =>
  runningReplica() !== undefined || (asyncScope.getStore() ?? threadScope).isActive;

/** Runs `work` as guarded code. Whatever it starts stays guarded after it returns, until `liftGuards` is called. */
export function runAsGuardedCode<Value>(work: () => Value, ownsThread: boolean): Value {
  if (!ownsThread) return asyncScope.run({ isActive: true }, work);
  threadScope.isActive = true;
  return work();
}

/** Gives a CRDT adapter real I/O, which it needs for replicas in another process or in a database. */
export function liftGuards(): void {
  (asyncScope.getStore() ?? threadScope).isActive = false;
}
