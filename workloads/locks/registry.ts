import type { LockRegistryEntry } from "../../harness/contracts/module-ref.ts";
import { npmLocks } from "./npm/registry.ts";

type BrokenEntry = Omit<LockRegistryEntry, "family" | "module"> & {
  wrongThought: string;
  caughtBy: NonNullable<LockRegistryEntry["caughtBy"]>;
};

const broken: readonly BrokenEntry[] = [
  {
    name: "broken-release-without-owner",
    summary: "set-nx whose release deletes the key without checking its owner",
    wrongThought: "Whoever releases a lock is its holder",
    caughtBy: { scenario: "overrun-release", check: "ownership", and: ["linearizability"] },
  },
  {
    name: "broken-get-then-del",
    summary: "set-nx whose release checks the owner and deletes the key in two separate commands",
    wrongThought: "The key cannot change between GET and DEL",
    caughtBy: { scenario: "delayed-delete", check: "ownership" },
  },
  {
    name: "broken-setnx-then-pexpire",
    summary: "SETNX, followed by a separate command that sets the TTL",
    wrongThought: "A client never crashes between two commands",
    caughtBy: { scenario: "kill-between", check: "orphan lock" },
  },
  {
    name: "broken-fence-after-set",
    summary: "set-nx that creates its fencing token with a separate INCR after the SET",
    wrongThought: "The fencing token need not be created atomically with the lock",
    caughtBy: { scenario: "delayed-fence", check: "fencing" },
  },
  {
    name: "broken-redlock-without-validity",
    summary: "Redlock that does not check how long it took to reach a majority",
    wrongThought: "A majority of the nodes is enough, no matter how long it took to reach",
    caughtBy: { scenario: "late-replies", check: "validity" },
  },
  {
    name: "broken-renewal-outlives-release",
    summary: "A renewing lock whose release does not stop the renewal timer",
    wrongThought: "The renewal timer stops by itself once the key is gone",
    caughtBy: { scenario: "contention", check: "ownership", and: ["hygiene"] },
  },
  {
    name: "broken-wall-clock",
    summary: "A lock that stores its expiry time in the value, and compares it with each client's own clock",
    wrongThought: "All machines agree on what time it is",
    caughtBy: { scenario: "client-clock-step", check: "exclusion", and: ["ownership"] },
  },
  {
    name: "broken-reentrant-by-process",
    summary: "A lock with one token per process, so two jobs in one process can both acquire it",
    wrongThought: "A process does one thing at a time",
    caughtBy: { scenario: "own-redelivery", check: "exclusion", and: ["duplicates"] },
  },
  {
    name: "broken-no-ttl",
    summary: "SET NX without a TTL",
    wrongThought: "A holder never crashes before it releases the lock",
    caughtBy: { scenario: "kill-holder", check: "liveness", and: ["lost work", "orphan lock"] },
  },
  {
    name: "broken-never-tells",
    summary: "A renewing lock that ignores the results of its renewals",
    wrongThought: "Every renewal that is sent succeeds",
    caughtBy: { scenario: "blocked-loop", check: "late effects" },
  },
  {
    name: "broken-renews-in-seconds",
    summary: "A renewing lock whose renewals round the TTL down to whole seconds",
    wrongThought: "A TTL is a number of seconds",
    caughtBy: { scenario: "slow-network", check: "renewal" },
  },
  {
    name: "broken-waits-for-release",
    summary: "A lock whose waiters rely only on a release notification from the holder",
    wrongThought: "A lock becomes free only by being released",
    caughtBy: { scenario: "kill-holder", check: "hang" },
  },
  {
    name: "broken-grants-on-error",
    summary: "set-nx that grants the lock when Redis returns an error (fails open)",
    wrongThought: "When Redis is down, the jobs must go on",
    caughtBy: { scenario: "contention", check: "exclusion", and: ["validity"] },
  },
  {
    name: "broken-refused-by-itself",
    summary: "set-nx that retries a command when it gets no reply",
    wrongThought: "A command that got no reply was not executed",
    // This lock's bug needs only a warning, because the key that it leaves behind expires with its TTL, like a dead
    // holder's.
    caughtBy: { scenario: "redis-stop", check: "liveness", isHarmless: true },
  },
];

/** The deliberately broken locks. Each proves that one of Holdfast's checks detects its bug. */
export const brokenLocks: readonly LockRegistryEntry[] = broken.map((entry) => ({
  ...entry,
  module: `locks/broken#${entry.name}`,
  family: "broken",
}));

/** The registry of built-in locks, in display order. */
export const lockRegistry: readonly LockRegistryEntry[] = [
  {
    name: "none",
    summary: "The baseline: no lock, but the worker checks that the job has not been redelivered to another worker",
    module: "locks/controls#none",
    family: "control",
  },
  {
    name: "none-literal",
    summary:
      "The second baseline: no lock, and the worker does not check whether the job has been redelivered to another worker",
    module: "locks/controls#none",
    family: "control",
  },
  {
    name: "set-nx",
    summary: "SET NX PX with a random token; released by a script that checks the token",
    module: "locks/set-nx#set-nx",
    family: "own",
  },
  {
    name: "set-nx-renewing",
    summary: "set-nx, renewed on a timer, with a signal when the lock is lost",
    module: "locks/set-nx-renewing",
    family: "own",
  },
  {
    name: "set-nx-fenced",
    summary: "set-nx with a fencing token created atomically with the lock",
    module: "locks/set-nx#set-nx-fenced",
    family: "own",
    soundBut: {
      "pause-before-check": "it does not check how long the acquire took",
      "late-replies": "it does not check how long the acquire took",
      "delayed-fence": "it does not check how long the acquire took",
      "redis-stop": "it does not check how long the acquire took",
      "slow-job": "a fencing token blocks a late writer only after the next holder has written",
      "failover-lost-write": "its keys are lost, including the fencing token counter",
      "minority-primary": "two servers grant the lock, each with its own token counter",
      "reset-after-release": "its client retries a release whose reply was lost, and trusts the second reply",
      eviction: "its keys are evicted, including the fencing token counter",
      flush: "its keys are lost, including the fencing token counter",
      outage: "its keys are lost, including the fencing token counter",
    },
  },
  {
    name: "set-nx-done-marker",
    summary: "set-nx that remembers finished work, so that later redeliveries are refused too",
    module: "locks/set-nx#set-nx-done-marker",
    family: "own",
  },
  {
    name: "redlock",
    summary: "Redlock on independent servers: acquire succeeds only if a majority agrees within the TTL",
    module: "locks/redlock",
    family: "own",
  },
  {
    name: "mutex-server",
    summary:
      "A mutex inside Holdfast that no fault affects, used to test the checks for false positives; not for real use",
    module: "locks/controls#mutex-server",
    family: "own",
    soundBut: {},
  },
  ...npmLocks,
  {
    name: "bullmq",
    summary: "BullMQ 6's built-in job lock, with no additional lock",
    module: "locks/controls#none",
    family: "npm",
    needsPackage: "bullmq@6.9.14",
    queue: "bullmq",
  },
  ...brokenLocks,
];
