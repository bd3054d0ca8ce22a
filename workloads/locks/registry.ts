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
    summary: "set-nx whose release looks at the owner, then deletes",
    wrongThought: "What GET saw is still so when DEL arrives",
    caughtBy: { scenario: "delayed-delete", check: "ownership" },
  },
  {
    name: "broken-setnx-then-pexpire",
    summary: "SETNX, and the lease by a command of its own",
    wrongThought: "Nothing happens to a client between two of its commands",
    caughtBy: { scenario: "kill-between", check: "orphan lock" },
  },
  {
    name: "broken-fence-after-set",
    summary: "set-nx with a fencing token by an INCR after the SET",
    wrongThought: "Whoever has the lock can take its time with the fencing token",
    caughtBy: { scenario: "delayed-fence", check: "fencing" },
  },
  {
    name: "broken-redlock-without-validity",
    summary: "Redlock that does not look at how long its majority took",
    wrongThought: "A majority is a majority, however late it comes",
    caughtBy: { scenario: "late-replies", check: "validity" },
  },
  {
    name: "broken-renewal-outlives-release",
    summary: "A renewing lock whose release leaves the timer alone",
    wrongThought: "The renewal notices by itself that the key is gone",
    caughtBy: { scenario: "contention", check: "ownership", and: ["hygiene"] },
  },
  {
    name: "broken-wall-clock",
    summary: "A lease as a time of day in the value, judged by each client's own clock",
    wrongThought: "All machines agree on what time it is",
    caughtBy: { scenario: "client-clock-step", check: "exclusion", and: ["ownership"] },
  },
  {
    name: "broken-reentrant-by-process",
    summary: "A lock whose token is the process, which may therefore enter twice",
    wrongThought: "A process does one thing at a time",
    caughtBy: { scenario: "own-redelivery", check: "exclusion", and: ["duplicates"] },
  },
  {
    name: "broken-no-ttl",
    summary: "SET NX without a TTL",
    wrongThought: "Whoever takes a lock lives to release it",
    caughtBy: { scenario: "kill-holder", check: "liveness", and: ["lost work", "orphan lock"] },
  },
  {
    name: "broken-never-tells",
    summary: "A renewing lock that ignores the results of its renewals",
    wrongThought: "A renewal that was sent has renewed",
    caughtBy: { scenario: "blocked-loop", check: "late effects" },
  },
  {
    name: "broken-renews-in-seconds",
    summary: "A renewing lock whose renewals give whole seconds, rounded down",
    wrongThought: "A TTL is a number of seconds",
    caughtBy: { scenario: "slow-network", check: "renewal" },
  },
  {
    name: "broken-waits-for-release",
    summary: "A lock whose refused workers wait only for a message that the holder has released it",
    wrongThought: "A lock becomes free by being released",
    caughtBy: { scenario: "kill-holder", check: "hang" },
  },
  {
    name: "broken-grants-on-error",
    summary: "set-nx that is granted when Redis answers with an error",
    wrongThought: "When Redis is down, the jobs must go on",
    caughtBy: { scenario: "contention", check: "exclusion", and: ["validity"] },
  },
  {
    name: "broken-refused-by-itself",
    summary: "set-nx that sends a command again when no answer came",
    wrongThought: "A command that was not answered did nothing",
    // The key that it leaves behind ends with its lease, as that of a dead holder does.
    caughtBy: { scenario: "redis-stop", check: "liveness", isHarmless: true },
  },
];

/** Locks that are wrong on purpose. Each proves that its check finds the mistake. */
export const brokenLocks: readonly LockRegistryEntry[] = broken.map((entry) => ({
  ...entry,
  module: `locks/broken#${entry.name}`,
  family: "broken",
}));

/** Every lock that ships, in the order in which it is listed. */
export const lockRegistry: readonly LockRegistryEntry[] = [
  {
    name: "none",
    summary: "The baseline: no lock, but the worker checks whether its delivery is still the latest",
    module: "locks/controls#none",
    family: "control",
  },
  {
    name: "none-literal",
    summary: "The second baseline: no lock, and the worker does not check whether its delivery is still the latest",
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
    summary: "set-nx, renewed on a timer, with a signal when the hold is lost",
    module: "locks/set-nx-renewing",
    family: "own",
  },
  {
    name: "set-nx-fenced",
    summary: "set-nx with a fencing token minted in the step that grants",
    module: "locks/set-nx#set-nx-fenced",
    family: "own",
    soundBut: {
      "pause-before-check": "it does not look at how long its grant took",
      "late-replies": "it does not look at how long its grant took",
      "delayed-fence": "it does not look at how long its grant took",
      "redis-stop": "it does not look at how long its grant took",
      "slow-job": "a fence keeps a late writer out only after the next one has written",
      "failover-lost-write": "its keys are gone, the counter of its tokens included",
      "minority-primary": "two servers grant, each with a counter of its own",
      "reset-after-release": "its client sends a release again whose reply was lost, and believes the second reply",
      eviction: "its keys are evicted, the counter of its tokens included",
      flush: "its keys are gone, the counter of its tokens included",
      outage: "its keys are gone, the counter of its tokens included",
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
    summary: "Redlock on independent nodes: a majority in time, or nothing",
    module: "locks/redlock",
    family: "own",
  },
  {
    name: "mutex-server",
    summary: "The negative control of the checks: a mutex in the orchestrator, outside all faults; not for real use",
    module: "locks/controls#mutex-server",
    family: "own",
    soundBut: {},
  },
  ...npmLocks,
  {
    name: "bullmq",
    summary: "BullMQ 6: the lock that its Workers hold on a job while they run it, and no other",
    module: "locks/controls#none",
    family: "npm",
    needsPackage: "bullmq@6.7.0",
    queue: "bullmq",
  },
  ...brokenLocks,
];
