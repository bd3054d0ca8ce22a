import { createHash } from "node:crypto";
import { getOrCompute } from "../core/remembered.ts";
import { redactAndTruncate } from "../core/secrets.ts";
import { registerDataSecrets } from "../core/seen-secrets.ts";
import type { TimelineEntry } from "../results/simulation-schema.ts";
import { type Batch, ReplySplitter } from "./batches.ts";
import { type Column, readBoundValues, readColumns, readField, readTexts, readType, readValues } from "./protocol.ts";
import { READ_CHARACTERS, STRING, withoutComments } from "./sql-text.ts";

const simplify = (sql: string): string =>
  withoutComments(sql)
    .replace(/"public"\.|"/g, "")
    .replace(/\s+/g, " ")
    .replace(/^ | ?;? ?$/g, "");

const VALUE = new RegExp(String.raw`${STRING}|\$?\b\w*\d[\w.]*`, "g");
const WITHOUT_TABLE = /^(BEGIN|START|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE|SET)$/;
const MAX_CACHED_CHARACTERS = 2_000_000;
const kinds = new Map<string, string>();
let cachedCharacters = 0;

/**
 * Identifies a statement by its verb and table, ignoring values: `UPDATE accounts #3fa2`. The hash distinguishes
 * different statements on the same table.
 */
export function classifyStatement(whole: string): string {
  // Copy the start of a long statement instead of slicing it, because a slice would keep the whole text alive in the
  // cache.
  const sql = whole.length > READ_CHARACTERS ? Buffer.from(whole.slice(0, READ_CHARACTERS)).toString() : whole;
  if (cachedCharacters > MAX_CACHED_CHARACTERS) {
    kinds.clear();
    cachedCharacters = 0;
  }
  return getOrCompute(kinds, sql, () => {
    cachedCharacters += sql.length;
    const shape = simplify(sql).replace(VALUE, "?");
    const verb = /\w+/.exec(shape)?.[0].toUpperCase() ?? "SQL";
    if (WITHOUT_TABLE.test(verb) && !shape.includes(";")) return verb;
    const table = /\b(?:from|into|update) ([\w.]+)/i.exec(shape)?.[1];
    const hash = createHash("sha1").update(shape.replace(/\?(, ?\?)+/g, "?"));
    return `${verb}${table ? ` ${table}` : ""} #${hash.digest("hex").slice(0, 4)}`;
  });
}

export function showStatement(sql: string, values?: readonly (string | null)[]): string {
  const text = simplify(sql.slice(0, READ_CHARACTERS))
    .replace(/^\w+/, (verb) => verb.toUpperCase())
    // Omit an ORM's long column list, which would push the table and the condition out of the line.
    .replace(/^SELECT (?:(?! from ).){40,}?(?= from )/i, "SELECT …")
    .replace(/^(INSERT into [^ (]+ ?)\([^)]{45,}\)/i, "$1(…)")
    .replace(/\b(password )'[^']*'/gi, "$1'***'")
    .replace(/\$(\d+)/g, (whole, nth: string) => (values ? showValue(values[Number(nth) - 1] ?? null, 12) : whole));
  return redactAndTruncate(text, 90);
}

const showValue = (value: string | null, most: number): string =>
  value === null ? "null" : /[\p{Cc}\uFFFD]/u.test(value) ? `(${value.length} bytes)` : redactAndTruncate(value, most);

/** Summarizes a reply as its error, its first row, or its command tag. */
function showReply(reply: readonly Buffer[], columns: readonly Column[] = []): string {
  const ofType = (type: string) => reply.filter((message) => readType(message) === type);
  const [[error], [row, ...further], tag] = [ofType("E"), ofType("D"), ofType("C").at(-1)];
  if (error) return redactAndTruncate(`${readField(error, "C")} ${readField(error, "M")}`, 60);
  if (!row) return tag ? readTexts(tag)[0]!.replace(/^SELECT 0$/, "no rows") : "";
  const cells = readValues(row, undefined, (bytes, at) => decodeValue(bytes, columns[at]?.type));
  registerDataSecrets(Object.fromEntries(columns.map(({ name }, at) => [name, cells[at]])));
  const values = cells.map((value, at) => (isOid(columns[at]) ? "an OID" : showValue(value, 40)));
  return `(${redactAndTruncate(values.join(", "), 40)})${further.length > 0 ? ` and ${further.length} more` : ""}`;
}

/** The byte sizes of bigint, smallint and integer, by type OID. Some clients exchange these types in binary. */
const INTEGER_BYTES: Readonly<Record<number, number>> = { 20: 8, 21: 2, 23: 4 };

/**
 * Decodes a column's value. A DataRow does not state its format, but a number in text format never starts with 0x00 or
 * 0xff.
 */
const decodeValue = (bytes: Buffer, type?: number): string =>
  bytes[0] === 0 || bytes[0] === 0xff ? decodeBinary(bytes, type) : String(bytes);

function decodeBinary(bytes: Buffer, type = 0): string {
  if (bytes.length !== INTEGER_BYTES[type]) return String(bytes);
  return String(bytes.length === 8 ? bytes.readBigInt64BE() : bytes.readIntBE(0, bytes.length));
}

/**
 * The type OIDs of oid and oid[]. Their values are hidden, because a table gets a different OID each time that a
 * schedule creates it.
 */
const OID_TYPES = new Set([26, 1028]);
const isOid = (column: Column | undefined): boolean => column !== undefined && OID_TYPES.has(column.type);

export type Recorder = (kind: TimelineEntry["kind"], text: string, whole?: string) => TimelineEntry;

/** Puts the statements of one connection into the timeline, with their results. */
export class StatementLog {
  private readonly record: Recorder;
  private readonly replies: ReplySplitter;
  private columns: Column[] = [];

  constructor(record: Recorder) {
    this.record = record;
    this.replies = new ReplySplitter((message) => {
      if (readType(message) === "A")
        record("reply", redactAndTruncate(`NOTIFY ${readTexts(message, 9).join(" ").trim()}`, 60));
      if (readType(message) === "E") record("reply", showReply([message]));
    });
  }

  /** Adds a batch's statement to the timeline when it is sent to the server. */
  sent(batch: Batch): void {
    const { sql, bind, parameterTypes = [] } = batch;
    const decode = (bytes: Buffer, index: number): string => decodeBinary(bytes, parameterTypes[index]);
    const entry =
      sql && this.record("command", showStatement(sql, bind ? readBoundValues(bind, decode) : []), sql + toText(bind));
    this.replies.expect(batch, (messages) => {
      const whole = messages.map((message) => this.toComparable(message)).join();
      if (entry) Object.assign(this.record("reply", entry.text, whole), { reply: showReply(messages, this.columns) });
    });
  }

  /** Tracks a batch's reply without adding a timeline entry. */
  skip(batch: Batch): void {
    this.replies.expect(batch, () => {});
  }

  received(bytes: Buffer): void {
    this.replies.push(bytes);
  }

  /** Returns the parts of a server message that must be identical when a schedule is replayed. */
  private toComparable(message: Buffer): string {
    const type = readType(message);
    if (type === "T") this.columns = readColumns(message);
    if (type === "T" || type === "t") return type;
    if (type !== "D" || !this.columns.some(isOid)) return toText(message);
    return JSON.stringify(readValues(message).filter((_, column) => !isOid(this.columns[column])));
  }
}

const toText = (message: Buffer | undefined): string => message?.toString("latin1") ?? "";
