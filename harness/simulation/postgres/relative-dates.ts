// Finds strings such as 'now' and 'today' that PostgreSQL would evaluate with the real clock. It does so only where it
// expects a date, so the server is asked for each value's type.
import type { Backend } from "../../postgres/backend.ts";
import { encode, isReady, type Row, readType } from "../../postgres/protocol.ts";
import { STRING, withoutComments } from "../../postgres/sql-text.ts";

const NOW = /^now(\(\))?$/i;
const DAY = /^(today|tomorrow|yesterday)$/i;
const HAS_DAY = /'(today|tomorrow|yesterday)'/i;
const TAKES_PARAMETERS = /^[\s(]*(select|insert|update|delete|merge|with|values)\b/i;
const UNCAST_STRING = new RegExp(String.raw`(?:${STRING})(\s*::)?`, "g");
/** The type OIDs of date, timestamp and timestamptz. */
const DATE_TYPES = new Set([1082, 1114, 1184]);
/** The type OIDs of text, char and varchar. */
const TEXT_TYPES = new Set([25, 1042, 1043]);

export interface TimeWords {
  /** The indexes of the date parameters with the value 'now', which means the transaction's start time. */
  nowAt: number[];
  /** A word such as 'today' that the server may read as a date, and that cannot be converted to virtual time. */
  refused?: string | undefined;
}

/**
 * Finds the relative dates, such as 'now' and 'today', in a statement and its parameters.
 * @param reach returns a connection to the statement's database
 */
export async function findTimeWords(sql: string, values: Row, reach: () => Promise<Backend>): Promise<TimeWords> {
  const isDay = (value: string | null) => DAY.test(value ?? "");
  const isNow = (value: string | null) => NOW.test(value ?? "");
  if (!values.some(isDay) && !values.some(isNow) && !HAS_DAY.test(sql)) return { nowAt: [] };
  const all = [...values];
  const text = withoutComments(sql).replace(UNCAST_STRING, (whole) =>
    isDay(whole.slice(1, -1)) ? `$${all.push(whole.slice(1, -1))}` : whole,
  );
  if (!TAKES_PARAMETERS.test(text)) return { nowAt: [], refused: values.find(isNow) ?? undefined };
  if (!all.some(isDay) && !all.some(isNow)) return { nowAt: [] };
  const types = await askParameterTypes(text, await reach());
  const isOneOf = (wanted: ReadonlySet<number>, index: number) => wanted.has(types?.[index] ?? 0);
  const isRefused = (value: string | null, index: number) =>
    isNow(value)
      ? !isOneOf(DATE_TYPES, index) && !isOneOf(TEXT_TYPES, index)
      : isDay(value) && (!types || isOneOf(DATE_TYPES, index));
  return {
    nowAt: values.flatMap((value, index) => (isNow(value) && isOneOf(DATE_TYPES, index) ? index : [])),
    refused: all.find(isRefused) ?? undefined,
  };
}

/** Asks the server for the type OIDs of a statement's parameters. Returns undefined if the server cannot infer them. */
async function askParameterTypes(text: string, backend: Backend): Promise<number[] | undefined> {
  // Use a 1 ms lock timeout, because a suspended backend may hold a table lock that would block the Parse forever.
  const question = [
    encode("Q", "begin; set local lock_timeout = 1"),
    encode("P", "", text, Buffer.alloc(2)),
    encode("D", "S"),
  ];
  let left = 3;
  const bytes = Buffer.concat([...question, encode("S"), encode("Q", "rollback")]);
  const reply = await backend.ask(bytes, (message) => isReady(message) && --left === 0);
  const types = reply.find((message) => readType(message) === "t");
  return types && Array.from({ length: types.readUInt16BE(5) }, (_, index) => types.readUInt32BE(7 + 4 * index));
}
