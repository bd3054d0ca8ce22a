// Where a date is expected, the server reads 'today' from the real clock. Elsewhere it is a usual text. Only the server can tell which.
import type { Backend } from "./backend.ts";
import { encode, isReady, type Row, readType } from "./protocol.ts";
import { STRING, withoutComments } from "./sql-text.ts";

const DAY = /^(today|tomorrow|yesterday)$/i;
const HAS_DAY = /'(today|tomorrow|yesterday)'/i;
const TAKES_PARAMETERS = /^[\s(]*(select|insert|update|delete|merge|with|values)\b/i;
const UNCAST_STRING = new RegExp(String.raw`(?:${STRING})(\s*::)?`, "g");
/** date, timestamp and timestamptz. */
const DATE_TYPES = new Set([1082, 1114, 1184]);

/**
 * Finds such a word that a statement uses as a date, or of which that cannot be told.
 * @param reach gives a connection to the statement's database
 */
export async function findRealDay(
  sql: string,
  values: Row,
  reach: () => Promise<Backend>,
): Promise<string | undefined> {
  const isDay = (value: string | null) => DAY.test(value ?? "");
  if (!values.some(isDay) && !HAS_DAY.test(sql)) return undefined;
  const all = [...values];
  const text = withoutComments(sql).replace(UNCAST_STRING, (whole) =>
    isDay(whole.slice(1, -1)) ? `$${all.push(whole.slice(1, -1))}` : whole,
  );
  if (!all.some(isDay) || !TAKES_PARAMETERS.test(text)) return undefined;
  // A stopped backend may hold the lock of a table.
  const question = [
    encode("Q", "begin; set local lock_timeout = 1"),
    encode("P", "", text, Buffer.alloc(2)),
    encode("D", "S"),
  ];
  let left = 3;
  const bytes = Buffer.concat([...question, encode("S"), encode("Q", "rollback")]);
  const reply = await (await reach()).ask(bytes, (message) => isReady(message) && --left === 0);
  const types = reply.find((message) => readType(message) === "t");
  const mayBeDate = (index: number) => !types || DATE_TYPES.has(types.readUInt32BE(7 + 4 * index));
  return all.find((value, index) => isDay(value) && mayBeDate(index)) ?? undefined;
}
