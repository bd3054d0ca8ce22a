import type { FindingClass } from "../contracts/check.ts";

const NEVER_REMOVED = "Nothing removes them.";

export const LEAK_CLASSES = {
  "hygiene: leaked keys": {
    title: "The lock leaks keys in Redis",
    why: NEVER_REMOVED,
    fix: "Remove the entry on every path out of the call, or give its key a TTL. Trim a log to a fixed length, because a TTL that each call renews never ends.",
  },
  "hygiene: leaked scripts": {
    title: "The lock leaks scripts in Redis",
    why: "Redis caches each script whose text is new.",
    fix: "Keep the script's text constant, and pass the key and the token in KEYS and ARGV.",
  },
  "hygiene: leaked timers": {
    title: "The lock leaks timers",
    why: NEVER_REMOVED,
    fix: "Clear the timer on every path out of the call, in a `finally` block.",
  },
  "hygiene: leaked listeners": {
    title: "The lock leaks listeners",
    why: NEVER_REMOVED,
    fix: "Remove the listener or subscription on every path out of the call, in a `finally` block, or add it only once.",
  },
  "hygiene: leaked connections": {
    title: "The lock leaks connections",
    why: NEVER_REMOVED,
    fix: "Close the connection on every path out of the call, in a `finally` block, or share one between calls.",
  },
  "hygiene: leaked heap": {
    title: "The lock leaks memory",
    why: "Garbage collection did not reclaim it.",
    fix: "Look for a map or a list that gains an entry in each call, and remove the entry when the call ends. `then` and `Promise.race` also add one to a promise that never settles.",
  },
  "hygiene: exhausted": {
    title: "The lock stops working after many calls",
    why: "Redis was healthy by then, the key was free, and the same calls had worked before.",
    fix: "Look for something that these calls take and do not return, such as a permit or a slot of a pool. Return it in a `finally` block.",
  },
} as const satisfies Record<string, FindingClass>;

export const WAITER_CLASSES = {
  "liveness: lost wake-up": {
    title: "A waiter was not woken when the lock was released",
    why: "No fault was injected, so the lock itself lost the notification.",
    fix: "Subscribe first, wait for the confirmation, and then try the key again before you sleep. Keep the subscription until the channel's last waiter leaves. Also limit each sleep, because Redis may drop a message.",
  },
} as const satisfies Record<string, FindingClass>;

/** The findings of long use, which no history shows. */
export const LONG_USE_CLASSES = { ...LEAK_CLASSES, ...WAITER_CLASSES };
