import type { MatrixLock } from "../../lock/matrix/cells.ts";
import type { LockCosts } from "../../results/lock-schema.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";

/** Counts the commands, round trips and sleeps of each lock in virtual time. Other runs do not load the simulation. */
export async function countAllCosts(locks: readonly MatrixLock[], owner: ProcessOwner): Promise<LockCosts[]> {
  const all: LockCosts[] = [];
  for (const lock of locks) {
    const { countLockCallCosts } = await import("../../lock/explore/explore.ts");
    const { prepareLockForSearch } = await import("../explore/explore.ts");
    if (owner.signal.aborted) break;
    // A lock that cannot be simulated gets no command counts, only measured timings.
    const costs = await countLockCallCosts(await prepareLockForSearch(lock), owner).catch(() => undefined);
    if (costs) all.push({ arm: lock.name, ...costs });
  }
  return all;
}
