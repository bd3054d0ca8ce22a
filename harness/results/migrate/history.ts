import type { FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { UsageError } from "../../core/errors.ts";
import { faultNamed } from "../../faults/registry.ts";
import { readStoredHistory, type StoredHistory } from "../../history/read.ts";

/** Reads a history that an earlier release may have written. */
export async function readHistoryOfAnyVersion(folder: string): Promise<StoredHistory> {
  const history = await readStoredHistory(folder);
  for (const { events } of history.armRounds) addMissingEffects(events, folder);
  return history;
}

/**
 * Fills in `effects`, such as "the worker is stopped", on the fault events of a history from a release that did not
 * record them.
 * @throws UsageError for a fault that this version does not know, because the run cannot be checked without its effects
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
