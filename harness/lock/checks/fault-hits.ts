import type { FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";

/**
 * Creates a history event for each Redis command that a fault hit. Commands that the proxy answered or dropped never
 * reach Redis, so its trace lacks them.
 */
export const listCommandsHitByFault = memoizePerObject(
  ({ healed, id, name, params }: FaultWindow): readonly HistoryEvent[] => {
    if (!healed) return [];
    const { hits = [] } = healed.detail as Partial<FaultDetail>;
    return hits.map(({ source, atNs, ...sent }) => ({
      ...healed,
      atNs,
      outcome: "hit",
      detail: { id, name, worker: Number(source.split(":")[1]), reply: params.error, ...sent },
    }));
  },
);
