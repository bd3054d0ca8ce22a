import type { FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { oncePerObject } from "../../core/collections.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";

/** An event for each command that a fault hit. The trace lacks a command that the proxy answered or dropped. */
export const listFaultHits = oncePerObject(({ healed, id, name, params }: FaultWindow): readonly HistoryEvent[] => {
  if (!healed) return [];
  const { hits = [] } = healed.detail as Partial<FaultDetail>;
  return hits.map(({ source, atNs, ...sent }) => ({
    ...healed,
    atNs,
    outcome: "hit",
    detail: { id, name, worker: Number(source.split(":")[1]), reply: params.error, ...sent },
  }));
});
