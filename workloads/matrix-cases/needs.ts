import type { ScenarioLock } from "../../harness/contracts/scenario.ts";

/** Gives the reason why a scenario does not apply to a lock, or undefined if it does. */
type Need = (lock: ScenarioLock) => string | undefined;

/** A lock that runs a function counts too, because it may renew itself without declaring it. */
export const needsRenewal: Need = ({ capabilities }) =>
  capabilities.renewal === "auto" || capabilities.tellsLoss === false
    ? undefined
    : "this test applies only to locks that renew themselves";

/** For locks that renew themselves, or that their holder renews. */
export const needsSomeRenewal: Need = (lock) =>
  lock.capabilities.renewal === "none" && needsRenewal(lock) !== undefined ? "this lock cannot be renewed" : undefined;

export const needsNoRenewal: Need = ({ capabilities }) =>
  capabilities.renewal === "auto" ? "this test applies only to locks that do not renew themselves" : undefined;

/** For scenarios in which a holder outlives its TTL. */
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

/** For scenarios that delay or lose the lock's own commands. */
export const needsRedis: Need = ({ capabilities }) =>
  capabilities.usesRedis === false ? "this test disrupts Redis commands, and this lock sends none" : undefined;

/** For scenarios in which jobs compete for a key. The lock inside a queue has one key for each job. */
export const needsOwnAcquire: Need = ({ queue }) =>
  queue === undefined ? undefined : "this is the queue's built-in job lock, which other jobs cannot request";

export const needsQueue =
  (name: string): Need =>
  ({ queue }) =>
    queue === name ? undefined : `this test applies only to the built-in lock of the queue ${name}`;

/** Combines needs. The result gives the reason of the first need that is not met. */
export const firstOf =
  (...needs: readonly Need[]): Need =>
  (lock) => {
    for (const need of needs) {
      const reason = need(lock);
      if (reason !== undefined) return reason;
    }
    return undefined;
  };
