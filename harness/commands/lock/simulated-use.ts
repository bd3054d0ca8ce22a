// Measures each lock in virtual time, without faults: the costs of a call, leaks, and waiters.
import { findHotKeys, type LockPlan } from "../../contracts/lock-plan.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";

/** A lock whose waiters are measured, with the further measurements that the run wants. */
export interface SimulatedLock {
  lock: MatrixLock;
  countsCosts: boolean;
  testsLeaks: boolean;
}

export type SimulatedUse = Required<Pick<LockResult, "costs" | "leaks" | "waiters">>;

/** A run without such locks does not load the simulation. */
export async function simulateUse(
  { plan, simulatedLocks = [] }: { plan: LockPlan; simulatedLocks?: readonly SimulatedLock[] },
  owner: ProcessOwner,
  cwd: string,
): Promise<SimulatedUse> {
  const all = { costs: [], leaks: [], waiters: [] } as { [Key in keyof SimulatedUse]: NonNullable<SimulatedUse[Key]> };
  for (const { lock, countsCosts, testsLeaks } of simulatedLocks) {
    const { measureInFreshProcess } = await import("../../lock/explore/explore.ts");
    const { prepareLockForSearch } = await import("../explore/explore.ts");
    const { storeLongUse } = await import("../explore/long-use.ts");
    if (owner.signal.aborted) break;
    const options = { countsCosts, testsLeaks, concurrency: plan.concurrency, mayWait: !!findHotKeys(plan) };
    const { costs, longUse } = await measureInFreshProcess(await prepareLockForSearch(lock), options, owner);
    if (owner.signal.aborted) break;
    const callsPerMinute = plan.load.kind === "open" ? plan.load.perMinute : undefined;
    const { leaks, waiters } = storeLongUse(longUse, { arm: lock.name, callsPerMinute, cwd });
    all.costs.push(...(costs ? [{ arm: lock.name, ...costs }] : []));
    all.leaks.push(...leaks);
    all.waiters.push(...waiters);
  }
  return all;
}
