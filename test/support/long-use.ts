import { resolve } from "node:path";
import { onTestFinished } from "vitest";
import { prepareLockForSearch } from "../../harness/commands/explore/explore.ts";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { measureInFreshProcess } from "../../harness/lock/explore/explore.ts";

export const lockFixture = (file: string, options: string): string =>
  `${resolve("test/fixtures/locks", file)}(${options})`;

/** Measures a lock in virtual time, as `harness lock` does beside its rounds. */
export async function measureLock(text: string, options = {}) {
  const supervisor = await startSupervisor({ runId: `long-use-${crypto.randomUUID()}` });
  onTestFinished(() => supervisor.close());
  const [lock] = await findMatrixLocks([text], ".");
  const { costs, longUse } = await measureInFreshProcess(
    await prepareLockForSearch(lock),
    { countsCosts: false, testsLeaks: false, concurrency: 16, ...options },
    { supervisor, signal: new AbortController().signal },
  );
  return { costs, ...longUse };
}
