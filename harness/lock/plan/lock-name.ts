/**
 * Expands a short key such as `k1` into a realistic lock name: long, with colons, and distinct only at its end. Short
 * names would not expose a lock that truncates names or splits them at a colon.
 */
export const lockName = (key: string): string => `billing:eu-west:customer:1000427:invoice:${key}`;

/**
 * Part of the lock names and queue keys of a companion: a job handler that runs in the workers of another, on the same
 * Redis server. The command trace omits these keys.
 */
export const COMPANION_KEY_PREFIX = "plain-handler:";
