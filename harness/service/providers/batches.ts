// Splits an SQS or SNS batch into one call for each entry, because its provider accepts and deduplicates the entries
// separately.
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import { readFields } from "./calls.ts";
import { findIdempotencyKey } from "./idempotency-keys.ts";
import { AWS_ENTRY_FIELD, listAwsEntries, readAwsAction } from "./replies.ts";

interface Effect {
  call?: ReceivedCall | undefined;
  key?: string | undefined;
}

/**
 * Returns any other effect as it is. An entry's `Id` is dropped, because a job may number the entries anew when it
 * resends some.
 */
export function splitBatch<Own extends Effect>(effect: Own): Own[] {
  const { call: batch, key } = effect;
  const entries = batch && listAwsEntries(batch);
  if (!entries?.length) return [effect];
  const shared = Object.entries(readFields(batch!)).filter(([name]) => !AWS_ENTRY_FIELD.test(name));
  const headers = { "content-type": "application/json", "x-amz-target": readAwsAction(batch!) };
  return entries.map(({ Id: _, ...entry }, index) => {
    const call = { ...batch!, headers, body: JSON.stringify({ ...Object.fromEntries(shared), Entries: [entry] }) };
    const ownKey = findIdempotencyKey(call, new URL(call.url).hostname, {})?.id;
    return { ...effect, call, key: key && (ownKey ?? `${key} ${index}`) };
  });
}
