import { resolve } from "node:path";
import { measureInFreshProcess } from "../../harness/lock/explore/explore.ts";
import { ownerForTest, prepareLock } from "./lock-search.ts";

export const lockFixture = (file: string, options: string): string =>
  `${resolve("test/fixtures/locks", file)}(${options})`;

/** Measures a lock in virtual time, as `harness lock` does beside its rounds. */
export async function measureLock(text: string, options = {}) {
  const { costs, longUse } = await measureInFreshProcess(
    await prepareLock(text),
    { countsCosts: false, testsLeaks: false, concurrency: 16, ...options },
    await ownerForTest(),
  );
  return { costs, ...longUse };
}
