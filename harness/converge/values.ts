import type { z } from "zod";
import { ABSENT } from "../contracts/crdt-adapter.ts";
import type { Field } from "../contracts/crdt-fields.ts";
import { UsageError } from "../core/errors.ts";
import { elideCommonPrefix } from "../results/common-start.ts";

/**
 * Deep equality. The order of keys is ignored. NaN equals NaN, -0 differs from 0, and a property with the value
 * undefined differs from a missing property. This runs several times per schedule, so it makes no strings.
 */
export function same(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a)) return Array.isArray(b) && sameItems(a, b);
  if (Array.isArray(b)) return false;
  if (isPlain(a) && isPlain(b)) return sameProperties(a, b);
  if (a instanceof Map) return b instanceof Map && sameMaps(a, b);
  if (a instanceof Set) return b instanceof Set && sameSets(a, b);
  if (a instanceof Date) return b instanceof Date && Object.is(a.getTime(), b.getTime());
  if (ArrayBuffer.isView(a)) return ArrayBuffer.isView(b) && sameBytes(a, b);
  if (b instanceof Map || b instanceof Set || b instanceof Date || ArrayBuffer.isView(b)) return false;
  return sameProperties(a, b);
}

/** The first property in which two objects differ. Undefined if there is none, or if a value is not an object. */
export function differentField(a: unknown, b: unknown): string | undefined {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return undefined;
  return Object.keys({ ...a, ...b }).find((key) => !same(a[key as never], b[key as never]));
}

const isPlain = (value: object): boolean => {
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
};

function sameItems(a: readonly unknown[], b: readonly unknown[]): boolean {
  if (a.length !== b.length) return false;
  for (let index = 0; index < a.length; index++) if (!same(a[index], b[index])) return false;
  return true;
}

/** Used instead of `Object.hasOwn`, because V8 optimizes `hasOwnProperty` away for the keys of a `for...in` loop. */
const hasOwn = Object.prototype.hasOwnProperty;

function sameProperties(a: object, b: object): boolean {
  let count = 0;
  for (const key in a) {
    if (!hasOwn.call(a, key)) continue;
    if (!hasOwn.call(b, key) || !same(a[key as never], b[key as never])) return false;
    count++;
  }
  for (const key in b) if (hasOwn.call(b, key)) count--;
  return count === 0;
}

function sameMaps(a: ReadonlyMap<unknown, unknown>, b: ReadonlyMap<unknown, unknown>): boolean {
  if (a.size !== b.size) return false;
  for (const key of a.keys()) {
    const value = a.get(key);
    const other = b.get(key);
    if (other === undefined && !b.has(key) ? hasSame(b, [key, value]) : same(value, other)) continue;
    return false;
  }
  return true;
}

function sameSets(a: ReadonlySet<unknown>, b: ReadonlySet<unknown>): boolean {
  if (a.size !== b.size) return false;
  for (const element of a) if (!b.has(element) && !hasSame(b, element)) return false;
  return true;
}

/** Searches by deep equality, for keys and elements that are objects. */
function hasSame(among: Iterable<unknown>, wanted: unknown): boolean {
  for (const item of among) if (same(item, wanted)) return true;
  return false;
}

function sameBytes(a: ArrayBufferView, b: ArrayBufferView): boolean {
  if (a.byteLength !== b.byteLength) return false;
  const left = bytesOf(a);
  const right = bytesOf(b);
  for (let index = 0; index < left.length; index++) if (left[index] !== right[index]) return false;
  return true;
}

/**
 * Returns binary data as a Uint8Array. An existing Uint8Array is reused, because creating a view takes longer than
 * comparing a few bytes.
 */
const bytesOf = (view: ArrayBufferView): Uint8Array =>
  view instanceof Uint8Array ? view : new Uint8Array(view.buffer, view.byteOffset, view.byteLength);

const MAX_LENGTH = 2_000;

/**
 * Formats a value deterministically in JavaScript syntax, with ordered keys, and with NaN, -0 and undefined kept
 * distinct. Truncates after 2,000 characters.
 */
export function show(value: unknown): string {
  return cut(write(value, []));
}

/** Formats a value, truncated around its first difference from `other`. */
export function showBeside(value: unknown, other: unknown): string {
  return cut(elideCommonPrefix(write(value, []), write(other, []), MAX_LENGTH)[0]);
}

function cut(text: string): string {
  return text.length <= MAX_LENGTH ? text : `${text.slice(0, MAX_LENGTH)}... (${text.length} characters)`;
}

/**
 * Quotes a string and escapes its combining marks, because composed and decomposed Unicode would otherwise look
 * identical in a report.
 */
const quote = (text: string): string =>
  JSON.stringify(text).replace(/\p{M}/gu, (mark) => `\\u${mark.charCodeAt(0).toString(16).padStart(4, "0")}`);

const MAX_SHOWN_DEPTH = 12;

/**
 * Formats a value recursively.
 * @param above the enclosing objects, to detect cycles and limit the depth
 */
function write(value: unknown, above: readonly object[]): string {
  if (value === ABSENT) return "(absent)";
  if (Object.is(value, -0)) return "-0";
  if (typeof value === "string") return quote(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value !== "object" || value === null) return String(value);
  if (above.length > MAX_SHOWN_DEPTH || above.includes(value)) return "...";
  return writeObject(value, [...above, value]);
}

function writeObject(value: object, above: readonly object[]): string {
  const inner = (item: unknown) => write(item, above);
  if (Array.isArray(value)) return `[${Array.from(value, inner).join(", ")}]`;
  if (value instanceof Set) return `Set[${Array.from(value, inner).join(", ")}]`;
  if (value instanceof Map) return `Map{${Array.from(value, ([k, v]) => `${inner(k)}: ${inner(v)}`).join(", ")}}`;
  if (value instanceof Date) return `Date(${value.getTime()})`;
  if (ArrayBuffer.isView(value)) {
    return `bytes(${Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex")})`;
  }
  const keys = Object.keys(value).sort();
  return `{${keys.map((key) => `${writeKey(key)}: ${inner(value[key as never])}`).join(", ")}}`;
}

export const writeKey = (key: string): string => (/^[A-Za-z_$][\w$]*$/.test(key) ? key : JSON.stringify(key));

/** Hashes a value, down to 100 levels of nesting. The order of keys affects the hash. */
export function fingerprint(value: unknown): number {
  return mixValue(0x811c9dc5, value, 0) >>> 0;
}

const MAX_DEPTH = 100;
const double = new Float64Array(1);
const halves = new Int32Array(double.buffer);

const mix = (hash: number, word: number): number => {
  const product = Math.imul(hash ^ word, 0x01000193);
  return product ^ (product >>> 15);
};

function mixText(hash: number, text: string): number {
  let result = mix(hash, text.length);
  for (let index = 0; index < text.length; index++) result = mix(result, text.charCodeAt(index));
  return result;
}

function mixNumber(hash: number, value: number): number {
  double[0] = value;
  return mix(mix(hash, halves[0]!), halves[1]!);
}

function mixValue(hash: number, value: unknown, depth: number): number {
  switch (typeof value) {
    case "undefined":
      return mix(hash, 1);
    case "boolean":
      return mix(hash, value ? 2 : 3);
    case "number":
      return mixNumber(mix(hash, 4), value);
    case "string":
      return mixText(mix(hash, 5), value);
    case "bigint":
      return mixText(mix(hash, 6), value.toString());
    case "object":
      return value === null ? mix(hash, 7) : depth > MAX_DEPTH ? mix(hash, 8) : mixObject(hash, value, depth + 1);
    default:
      return mixText(mix(hash, 9), String(value));
  }
}

function mixObject(hash: number, value: object, depth: number): number {
  if (ArrayBuffer.isView(value)) return mixBytes(mix(hash, 10), value);
  if (value instanceof Date) return mixNumber(mix(hash, 11), value.getTime());
  if (Array.isArray(value)) {
    let result = mix(mix(hash, 12), value.length);
    for (let at = 0; at < value.length; at++) result = mixValue(result, value[at], depth);
    return result;
  }
  if (value instanceof Map) {
    let result = mix(mix(hash, 13), value.size);
    for (const [key, item] of value) result = mixValue(mixValue(result, key, depth), item, depth);
    return result;
  }
  if (value instanceof Set) {
    let result = mix(mix(hash, 14), value.size);
    for (const item of value) result = mixValue(result, item, depth);
    return result;
  }
  let result = mix(hash, 15);
  for (const key in value) {
    if (hasOwn.call(value, key)) result = mixValue(mixText(result, key), value[key as never], depth);
  }
  return result;
}

/** Hashes binary data four bytes at a time for speed, because CRDT libraries' messages have hundreds of bytes. */
function mixBytes(hash: number, view: ArrayBufferView): number {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  const { length } = bytes;
  let result = mix(hash, length);
  let at = 0;
  for (; at + 4 <= length; at += 4) {
    result = mix(result, bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24));
  }
  for (; at < length; at++) result = mix(result, bytes[at]!);
  return result;
}

/** The unique characters that tests insert into lists: these letters first, then CJK characters from U+4E00. */
const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const FIRST_CJK_CODE = 0x4e00;

/**
 * Returns the nth unique value that a schedule writes to a field. List items are single characters, because a CRDT may
 * show a list as a string.
 */
export function nthUniqueValue(field: Field, number: number): unknown {
  if (field.type === "tree") return `n${number}`;
  if ("fresh" in field && field.fresh !== undefined) return field.fresh(number);
  return field.type === "list" ? (LETTERS[number] ?? String.fromCharCode(FIRST_CJK_CODE + number)) : number;
}

type Json = z.core.util.JSONType;

/** The key that marks a value which JSON cannot represent: `{ "$": "NaN" }`, `{ "$": "Date", "of": 0 }`. */
const TYPE_TAG = "$";

const SPECIAL_VALUES = new Map<string, unknown>([
  ["undefined", undefined],
  ["NaN", Number.NaN],
  ["-0", -0],
  ["Infinity", Number.POSITIVE_INFINITY],
  ["-Infinity", Number.NEGATIVE_INFINITY],
]);

/** Thrown for a value that a counterexample file cannot hold: a function, a symbol or a class instance. */
export class UnstorableValue extends Error {}

/**
 * Converts a value to JSON. `readValue` converts it back.
 * @throws UnstorableValue
 */
export function storeValue(value: unknown): Json {
  for (const [name, single] of SPECIAL_VALUES) if (Object.is(value, single)) return { [TYPE_TAG]: name };
  if (value === null || typeof value === "boolean" || typeof value === "number" || typeof value === "string") {
    return value;
  }
  if (typeof value === "bigint") return { [TYPE_TAG]: "bigint", of: String(value) };
  if (value instanceof Date) return { [TYPE_TAG]: "Date", of: value.getTime() };
  if (value instanceof Uint8Array) return { [TYPE_TAG]: "bytes", of: [...value] };
  if (value instanceof Set) return { [TYPE_TAG]: "Set", of: Array.from(value, storeValue) };
  if (value instanceof Map) return { [TYPE_TAG]: "Map", of: Array.from(value, (pair) => pair.map(storeValue)) };
  if (Array.isArray(value)) return Array.from(value, storeValue);
  const prototype = typeof value === "object" ? Object.getPrototypeOf(value) : undefined;
  if (prototype === Object.prototype || prototype === null) {
    const entries = Object.entries(value as object).map(([key, item]) => [key, storeValue(item)] as const);
    // The keys `$` and `__proto__` have a special meaning. An object with such a key is stored as a list of entries.
    const isPlain = entries.every(([key]) => key !== TYPE_TAG && key !== "__proto__");
    return isPlain ? Object.fromEntries(entries) : { [TYPE_TAG]: "object", of: entries.map((entry) => [...entry]) };
  }
  throw new UnstorableValue(`${show(value)} cannot be serialized to a file`);
}

export function readValue(stored: Json): unknown {
  if (typeof stored !== "object" || stored === null) return stored;
  if (Array.isArray(stored)) return stored.map(readValue);
  const { [TYPE_TAG]: mark, of } = stored;
  if (mark === undefined)
    return Object.fromEntries(Object.entries(stored).map(([key, item]) => [key, readValue(item)]));
  if (SPECIAL_VALUES.has(mark as string)) return SPECIAL_VALUES.get(mark as string);
  const items = () => (of as Json[]).map(readValue);
  switch (mark) {
    case "bigint":
      return BigInt(of as string);
    case "Date":
      return new Date(of as number);
    case "bytes":
      return Uint8Array.from(of as number[]);
    case "Set":
      return new Set(items());
    case "Map":
      return new Map(items() as [unknown, unknown][]);
    case "object":
      return Object.fromEntries(items() as [string, unknown][]);
  }
  throw new UsageError(`A counterexample holds a value of an unknown kind: ${JSON.stringify(stored)}`, {
    code: "BAD_REPLAY",
  });
}
