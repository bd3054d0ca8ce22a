// Abridges a message for a failure report. It keeps the values that actions wrote, and sync metadata such as
// timestamps, cursors and deletion flags.
import { show } from "../values.ts";
import { listWrittenValues } from "./copy.ts";

/**
 * Matches field names that usually hold a timestamp or version. A wrong match affects only the report's text, and never
 * the verdict.
 */
const STAMP_FIELD = /updat|modif|edited|stamp|clock|lamport|version|revision|^(rev|ts?|at|m?time|hlc)$/i;
const SYNC_FIELD = /cursor|since|after|seq|offset|ack|delet|remov|tomb|error|^(type|kind|ok)$/i;
/** The report shows a message unabridged if its text has at most this many characters. */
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

/**
 * Finds the innermost object in `data` that contains `value` and has timestamp or version fields, and formats those
 * fields, as in `updatedAt: 17`.
 */
export function findStampOf(value: string, data: unknown): string | undefined {
  if (typeof data !== "object" || data === null || !listWrittenValues(data).includes(value)) return undefined;
  const inner = Object.values(data)
    .map((part) => findStampOf(value, part))
    .find(Boolean);
  const stamps = Object.entries(data).filter(([name, part]) => STAMP_FIELD.test(name) && !hasWrittenValue(part));
  return inner ?? (stamps.map(([name, part]) => `${name}: ${show(part)}`).join(", ") || undefined);
}

/**
 * Whether a message contains binary or encoded data, in which a text search could miss a written value. UUIDs and plain
 * words do not count as encoded.
 */
export function mayHideValues(data: unknown): boolean {
  if (typeof data === "string")
    return /[\w+/=%]{8}/.test(data) && !/^([\da-f-]{36}|[a-z]+([A-Z_][a-z]+)*|\d+)$/.test(data);
  if (Array.isArray(data))
    return data.some((item) => mayHideValues(item) || (data.length > 4 && typeof item === "number"));
  return isPlainObject(data) ? Object.values(data).some(mayHideValues) : typeof data === "object" && data !== null;
}
