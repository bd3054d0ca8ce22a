import type { ScenarioLock } from "../../harness/contracts/scenario.ts";

/** Gives the reason why a scenario does not apply to a lock, or undefined if it does. */
type Need = (lock: ScenarioLock) => string | undefined;

/**
 * Limits a scenario to self-renewing locks. Callback-style locks qualify too, because they may renew without declaring
 * it.
 */
export const needsRenewal: Need = ({ capabilities }) =>
  capabilities.renewal === "auto" || capabilities.tellsLoss === false
    ? undefined
    : "this test applies only to locks that renew themselves";

/** Limits a scenario to locks that can be renewed, automatically or manually. */
export const needsSomeRenewal: Need = (lock) =>
  lock.capabilities.renewal === "none" && needsRenewal(lock) !== undefined ? "this lock cannot be renewed" : undefined;

export const needsNoRenewal: Need = ({ capabilities }) =>
  capabilities.renewal === "auto" ? "this test applies only to locks that do not renew themselves" : undefined;

/** Limits a scenario to locks that expire, so that a holder can outlive its TTL. */
export const needsTtl: Need = ({ capabilities }) =>
  capabilities.lease === "never"
    ? "this lock never expires, so no other worker can take it over from a slow holder"
    : undefined;

export const needsQuorum: Need = ({ capabilities }) =>
  capabilities.nodes > 1
    ? undefined
    : "this test applies only to locks on several independent servers, such as Redlock";

export const needsOneServer: Need = ({ capabilities }) =>
  capabilities.nodes > 1 ? "this test applies only to locks on one server" : undefined;

export const needsFencing: Need = ({ capabilities }) =>
  capabilities.fencing === "none" ? "this test needs fencing tokens, and this lock has none" : undefined;

export const needsCommandTimeout: Need = ({ capabilities }) =>
  capabilities.commandTimeout === "none" || capabilities.commandTimeout === "unsent"
    ? "this lock's Redis client does not time out while it waits for a reply"
    : undefined;

export const needsSentinel: Need = ({ capabilities }) =>
  capabilities.sentinel === false ? "this lock does not support Redis Sentinel" : undefined;

/** Limits a scenario to locks that send Redis commands, which the proxy can delay or drop. */
export const needsRedis: Need = ({ capabilities }) =>
  capabilities.usesRedis === false ? "this test disrupts Redis commands, and this lock sends none" : undefined;

/**
 * Excludes a queue's built-in job lock from scenarios in which jobs compete for a key, because it has one key per job.
 */
export const needsOwnAcquire: Need = ({ queue }) =>
  queue === undefined ? undefined : "this is the queue's built-in job lock, which other jobs cannot request";

export const needsQueue =
  (name: string): Need =>
  ({ queue }) =>
    queue === name ? undefined : `this test applies only to the built-in lock of the queue ${name}`;

/** Combines a scenario's preconditions into one, which returns the reason of the first that fails. */
export const firstOf =
  (...needs: readonly Need[]): Need =>
  (lock) => {
    for (const need of needs) {
      const reason = need(lock);
      if (reason !== undefined) return reason;
    }
    return undefined;
  };
