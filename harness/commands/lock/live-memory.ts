import { formatNumber } from "../../../reports/format.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { MemoryUse } from "../../results/lock-schema.ts";

/** Words the memory after the latest round for a long run's progress line: `heap 12.1 MB, Redis 2.4 MB`. */
export function describeLiveMemory({ arms }: LockPlan, byArm: ReadonlyMap<string, MemoryUse> | undefined): string[] {
  const uses = arms.flatMap(({ name, role }) => (role === "lock" && byArm?.get(name)) || []);
  const describe = (label: string, field: keyof MemoryUse): string[] => {
    const megabytes = uses.flatMap((use) => (use[field] === undefined ? [] : formatNumber(use[field] / 1e6, 1)));
    return megabytes.length === 0 ? [] : [`${label} ${megabytes.join(" and ")} MB`];
  };
  const parts = [...describe("heap", "workerHeapBytes"), ...describe("Redis", "redisBytes")];
  return parts.length === 0 ? [] : [parts.join(", ")];
}
