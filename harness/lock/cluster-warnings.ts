import type { HistoryEvent } from "../contracts/history.ts";
import { crossSlot, crossSlotWarning } from "../redis/cluster-slots.ts";
import { type Warning, warning } from "../verdict/warnings.ts";

/** Warns of the first command of a lock that Redis Cluster would refuse. */
export function crossSlotWarnings(lock: string, trace: readonly HistoryEvent[]): Warning[] {
  for (const { detail } of trace) {
    if (detail?.kind !== "command" || detail.client === "lua" || detail.client === "fault") continue;
    const found = crossSlot([[String(detail.command), ...(detail.args as string[])]]);
    if (found) return [warning("lock: cross-slot command", `${lock}: ${crossSlotWarning(found)}`)];
  }
  return [];
}
