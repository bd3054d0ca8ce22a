import type { FaultDetail, HistoryEvent } from "../contracts/history.ts";
import { UsageError } from "../core/errors.ts";
import { readStoredHistory, type StoredHistory } from "../history/read.ts";
import { faultNamed } from "./registry.ts";

/** Reads a history that an earlier release may have written. */
export async function readHistoryOfAnyVersion(folder: string): Promise<StoredHistory> {
  const history = await readStoredHistory(folder);
  for (const { events } of history.armRounds) addMissingEffects(events, folder);
  return history;
}

/**
 * Adds the effects of faults to a history of an older version, which did not record them.
 * @throws UsageError for a fault that this version does not have: its effects are not known, so the run cannot be judged
 */
function addMissingEffects(events: readonly HistoryEvent[], folder: string): void {
  for (const { op, detail } of events) {
    if (op !== "fault" || detail === undefined || detail.effects !== undefined) continue;
    const { name = "", params = {} }: Partial<FaultDetail> = detail;
    const fault = faultNamed(name);
    if (!fault) {
      throw new UsageError(
        `The history in ${folder} names the fault ${JSON.stringify(name)}, which this version does not have. Use the version of Holdfast that wrote it.`,
        { code: "BAD_HISTORY" },
      );
    }
    detail.effects = fault.effects(params);
  }
}
