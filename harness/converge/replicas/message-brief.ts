// Shortens a message to the fields that can explain a failure: the values that actions wrote, and what orders or removes them.
import { show } from "../values.ts";
import { listWrittenValues } from "./copy.ts";

/** Field names that usually order writes. The name decides only what is shown. */
const STAMP_FIELD = /updat|modif|edited|stamp|clock|lamport|version|revision|^(rev|ts?|at|m?time|hlc)$/i;
const SYNC_FIELD = /cursor|since|after|seq|offset|ack|delet|remov|tomb|error|^(type|kind|ok)$/i;
/** A message of at most this length is shown whole. */
const SHORT_LENGTH = 44;

const isPlainObject = (value: unknown): value is Record<string, unknown> =>
  Object.prototype.toString.call(value) === "[object Object]";

const hasWrittenValue = (value: unknown): boolean => listWrittenValues(value).length > 0;

export function abridgeMessage(data: unknown): string {
  const whole = show(data);
  if (whole.length <= SHORT_LENGTH) return whole;
  const join = (parts: string[], count: number): string =>
    [...parts, ...(parts.length < count ? ["…"] : [])].join(", ");
  if (Array.isArray(data)) {
    const rows = data.some(hasWrittenValue) ? data.filter(hasWrittenValue) : data.slice(0, 1);
    return `[${join(rows.map(abridgeMessage), data.length)}]`;
  }
  if (!isPlainObject(data)) return whole;
  const fields = Object.entries(data);
  const kept = fields.filter(
    ([name, value]) =>
      hasWrittenValue([name, value]) || STAMP_FIELD.test(name) || SYNC_FIELD.test(name) || typeof value === "object",
  );
  const shown = kept.map(([name, value]) => `${name}: ${abridgeMessage(value)}`);
  return kept.length === 0 ? whole : `{${join(shown, fields.length)}}`;
}

/** The timestamps and versions of the innermost row that has both this value and such fields, as in `updatedAt: 17`. */
export function findStampOf(value: string, data: unknown): string | undefined {
  if (typeof data !== "object" || data === null || !listWrittenValues(data).includes(value)) return undefined;
  const inner = Object.values(data)
    .map((part) => findStampOf(value, part))
    .find(Boolean);
  const stamps = Object.entries(data).filter(([name, part]) => STAMP_FIELD.test(name) && !hasWrittenValue(part));
  return inner ?? (stamps.map(([name, part]) => `${name}: ${show(part)}`).join(", ") || undefined);
}

/** True if a message has bytes or an encoded text, which may hide a written value. UUIDs and plain words hide none. */
export function mayHideValues(data: unknown): boolean {
  if (typeof data === "string")
    return /[\w+/=%]{8}/.test(data) && !/^([\da-f-]{36}|[a-z]+([A-Z_][a-z]+)*|\d+)$/.test(data);
  if (Array.isArray(data))
    return data.some((item) => mayHideValues(item) || (data.length > 4 && typeof item === "number"));
  return isPlainObject(data) ? Object.values(data).some(mayHideValues) : typeof data === "object" && data !== null;
}
