// The list of tests that a lock run stores in its result. `commands/lock/tests.ts` decides which of them run.
import { z } from "zod";

/** The tests that follow or accompany the rounds, and that `--skip-tests` accepts. */
export const OPTIONAL_LOCK_TESTS = ["plain-handler", "trials", "search", "leaks", "latency", "throughput"] as const;
export const LOCK_TESTS = ["duplicates", ...OPTIONAL_LOCK_TESTS] as const;
export type LockTestName = (typeof LOCK_TESTS)[number];

/** One test of one lock. */
export const lockTestSchema = z.object({
  /** One of `LOCK_TESTS`. Any text is accepted, so that a later version can add a test. */
  name: z.string(),
  arm: z.string(),
  /**
   * Why the test was skipped: an option such as `--faults none`, or a fact about the lock. Absent if the test is part
   * of the run.
   */
  skipped: z.string().optional(),
});

export type LockTest = z.infer<typeof lockTestSchema>;

/**
 * Names the skipped tests by reason: `trials, search (--skip-tests); throughput (--redis)`. Empty if none was skipped.
 */
export function formatSkippedTests(tests: readonly LockTest[] = []): string {
  const lockCount = new Set(tests.map(({ arm }) => arm)).size;
  const byReason = Map.groupBy(tests, ({ skipped = "" }) => skipped);
  byReason.delete("");
  return [...byReason]
    .map(([reason, skipped]) => {
      const names = new Set(skipped.map(({ name }) => name));
      const locks = new Set(skipped.map(({ arm }) => arm));
      const ofLocks = locks.size < lockCount ? ` of ${[...locks].join(", ")}` : "";
      return `${[...names].join(", ")}${ofLocks} (${reason})`;
    })
    .join("; ");
}
