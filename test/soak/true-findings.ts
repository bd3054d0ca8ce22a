/** Findings that are expected for a correct lock in a scenario, even on an idle machine. */
interface TrueFindings {
  scenarios: readonly string[];
  locks: readonly string[];
  checks: readonly string[];
  why: string;
}

const onOneServer = ["set-nx", "set-nx-renewing", "set-nx-fenced", "redlock-universal", "redis-semaphore"];
const all = [...onOneServer, "redlock-4"];

const trueFindings: readonly TrueFindings[] = [
  {
    scenarios: ["pause-after-grant"],
    locks: all.filter((lock) => lock !== "set-nx-fenced"),
    checks: ["exclusion", "duplicates", "late effects"],
    why: "a worker that stands still cannot renew, and without a fencing token nothing refuses its late write",
  },
  {
    scenarios: ["slow-job"],
    locks: ["set-nx", "redlock-4", "redlock-universal"],
    checks: ["exclusion", "duplicates", "late effects"],
    why: "these locks are not renewed, and the job takes longer than the lease",
  },
  {
    scenarios: ["slow-job"],
    locks: ["set-nx-fenced"],
    checks: ["lost work", "duplicates"],
    why: "a fencing token blocks a late writer only after the next holder has written",
  },
  {
    scenarios: ["pause-before-check", "late-replies"],
    locks: ["set-nx", "redlock-universal", "redis-semaphore"],
    checks: ["exclusion", "duplicates", "late effects", "validity"],
    why: "they do not look at the time that an acquire took, and grant a lease that is over",
  },
  {
    scenarios: ["pause-before-check"],
    locks: ["redlock-4"],
    checks: ["exclusion", "duplicates", "late effects"],
    why: "the worker may be stopped after the library has looked at the time",
  },
  {
    scenarios: ["blocked-loop"],
    locks: ["redis-semaphore"],
    checks: ["exclusion", "duplicates", "late effects"],
    why: "a blocked event loop can neither renew nor be told that the lock is lost",
  },
  {
    scenarios: ["failover-lost-write", "minority-primary", "eviction", "flush", "node-clock-jump", "node-amnesia"],
    locks: all,
    checks: ["exclusion", "duplicates", "linearizability", "late effects"],
    why: "the servers lose the key of a lock that is held",
  },
  {
    scenarios: ["failover-lost-write", "minority-primary", "eviction", "flush"],
    locks: ["set-nx-fenced"],
    checks: ["fencing", "lost work"],
    why: "the counter of the fencing tokens may be lost with the key: new holders get old numbers, and are refused",
  },
  {
    scenarios: ["reset-after-apply", "reset-after-release"],
    locks: onOneServer,
    checks: ["linearizability", "liveness"],
    why: "the client sends a command again that had been applied, and its second answer is the opposite of the first",
  },
  {
    scenarios: ["outage"],
    locks: all,
    checks: ["hang"],
    why: "a client without a time limit for commands waits until the server is back",
  },
  {
    scenarios: ["search", "slow-network"],
    locks: ["redlock-universal"],
    checks: ["validity", "exclusion"],
    why: "it counts the lease from the reply, so it promises more than Redis has",
  },
  {
    scenarios: ["search"],
    locks: ["redis-semaphore"],
    checks: ["renewal", "exclusion"],
    why: "while it waits for the reply to a renewal, the lease can end, and the holder is not told",
  },
  {
    scenarios: ["outage", "late-reply-orphan", "search"],
    locks: ["redlock-universal"],
    checks: ["lost work", "liveness"],
    why: "after five failures the library sends nothing for a minute (test/findings/redlock-universal-circuit-breaker.mjs)",
  },
  {
    scenarios: ["hole-1-of-5", "hole-3-of-5", "search"],
    locks: ["redlock-4"],
    checks: ["hang", "liveness"],
    why: "a client without a time limit for commands waits for the silent node",
  },
  {
    scenarios: ["default run", "contention", "short-lease", "job-throws", "slow-network"],
    locks: ["redlock-4"],
    checks: ["exclusion", "duplicates"],
    why: "an extension without a majority deletes the key first, and tells its caller afterwards (`_lock` in redlock.js)",
  },
  {
    scenarios: ["lost-renewals-reset"],
    locks: ["redis-semaphore"],
    checks: ["exclusion", "duplicates"],
    why: "its holder is told of the lost lock only after another worker has it",
  },
  {
    scenarios: ["lost-renewals", "search"],
    locks: ["redis-semaphore"],
    checks: ["hygiene"],
    why: "a renewal that fails is an unhandled error (test/findings/redis-semaphore-unhandled.mjs)",
  },
];

/** Returns why the finding is expected for this lock and scenario, or undefined if it is a false positive. */
export function whyTrue(found: { lock: string; scenario: string; check: string }): string | undefined {
  return trueFindings.find(
    ({ scenarios, locks, checks }) =>
      scenarios.includes(found.scenario) && locks.includes(found.lock) && checks.includes(found.check),
  )?.why;
}
