import type { Reply } from "../../../redis/resp.ts";
import { NEVER } from "../keyspace.ts";
import {
  type Call,
  type Command,
  fail,
  failSyntax,
  parseAtLeast,
  parseBigInteger,
  parseChoice,
  parseInteger,
} from "./command.ts";
import { LONGEST_STRING, overwrite, stringSlice } from "./strings.ts";

export const bitCommands: Record<string, Command> = {
  getbit: { arity: 3, run: getBit },
  setbit: { arity: 4, run: setBit },
  bitcount: { arity: -2, run: countBits },
  bitpos: { arity: -3, run: findBit },
  bitop: { arity: -4, run: combine },
  bitfield: { arity: -2, run: (call) => accessFields(call, false) },
  bitfield_ro: { arity: -2, run: (call) => accessFields(call, true) },
};

/** Bit 0 is the highest bit of the first byte. Beyond the end, all bits are 0. */
const bitAt = (value: string, offset: number) => (value.charCodeAt(offset >>> 3) >> (7 - (offset & 7))) & 1;

function withBit(value: string, offset: number, bit: number): string {
  const mask = 0x80 >> (offset & 7);
  return overwrite(value, offset >>> 3, String.fromCharCode((value.charCodeAt(offset >>> 3) & ~mask) | (bit * mask)));
}

/**
 * Parses a bit offset.
 * @param width the BITFIELD field width, which enables offsets such as `#2` for the third field
 */
function parseOffset(text: string, width?: number): number {
  const error = "bit offset is not an integer or out of range";
  const offset =
    width && text.startsWith("#") ? width * parseAtLeast(0, text.slice(1), error) : parseAtLeast(0, text, error);
  return offset < 8 * LONGEST_STRING ? offset : fail(error);
}

function getBit({ db, key, args }: Call): Reply {
  const offset = parseOffset(args[2]!);
  return bitAt(db.as("string", key) ?? "", offset);
}

function setBit({ db, key, args }: Call): Reply {
  const offset = parseOffset(args[2]!);
  if (args[3] !== "0" && args[3] !== "1") fail("bit is not an integer or out of range");
  const old = db.as("string", key) ?? "";
  const value = withBit(old, offset, Number(args[3]));
  if (value !== old) db.save(key, value, "setbit");
  return bitAt(old, offset);
}

/** Parses the arguments `[start [end [BYTE|BIT]]]` of BITCOUNT and BITPOS into a range of bits. */
function parseBitRange(value: string, words: readonly string[], isSearch: boolean): [from: number, to: number] {
  if (words.length > 3) failSyntax();
  const start = parseInteger(words[0] ?? "0");
  const bits = parseChoice(words[2] ?? "BYTE", "BYTE", "BIT") === "BIT" ? 1 : 8;
  const length = (8 * value.length) / bits;
  // BITPOS first clamps an offset that is too negative to the string's first byte, and only then compares the start
  // with the end.
  const clamp = (place: number) => (isSearch ? Math.max(place, -length) : place);
  const [from, to] = stringSlice(length, clamp(start), clamp(parseInteger(words[1] ?? "-1")));
  return [from * bits, to * bits];
}

function countBits({ db, key, args }: Call): Reply {
  const value = db.as("string", key);
  if (value === undefined) return 0;
  if (args.length === 3) failSyntax();
  const [from, to] = parseBitRange(value, args.slice(2), false);
  let count = 0;
  for (let at = from; at < to; at++) count += bitAt(value, at);
  return count;
}

function findBit({ db, key, args }: Call): Reply {
  const bit = parseInteger(args[2]);
  if (bit !== 0 && bit !== 1) fail("The bit argument must be 1 or 0.");
  const value = db.as("string", key);
  if (value === undefined) return bit === 1 ? -1 : 0;
  const [from, to] = parseBitRange(value, args.slice(3), true);
  for (let at = from; at < to; at++) if (bitAt(value, at) === bit) return at;
  // If BITPOS has no end argument, Redis treats the string as padded with zero bits.
  return bit === 0 && args.length < 5 && from < to ? to : -1;
}

const OPERATIONS = {
  AND: (bytes: number[]) => bytes.reduce((a, b) => a & b),
  OR: (bytes: number[]) => bytes.reduce((a, b) => a | b),
  XOR: (bytes: number[]) => bytes.reduce((a, b) => a ^ b),
  NOT: (bytes: number[]) => ~bytes[0]!,
};

function combine({ db, args }: Call): Reply {
  const operation = parseChoice(args[1], "AND", "OR", "XOR", "NOT");
  if (operation === "NOT" && args.length > 4) fail("BITOP NOT must be called with a single source key.");
  const sources = args.slice(3).map((key) => db.as("string", key) ?? "");
  const result = Buffer.alloc(Math.max(...sources.map(({ length }) => length)));
  for (let at = 0; at < result.length; at++)
    result[at] = OPERATIONS[operation](sources.map((one) => one.charCodeAt(at) | 0));
  if (result.length === 0) db.delete(args[2]!);
  else db.put(args[2]!, result.toString("latin1"), NEVER, "set");
  return result.length;
}

function parseFields(args: readonly string[]) {
  const fields = [];
  let overflow = "WRAP";
  for (let at = 2; at < args.length;) {
    const action = parseChoice(args[at], "GET", "SET", "INCRBY", "OVERFLOW");
    const length = { OVERFLOW: 2, GET: 3, SET: 4, INCRBY: 4 }[action];
    const words = args.slice(at + 1, at + length);
    at += length;
    if (at > args.length) failSyntax();
    const [type, offset, amount] = words as [string, string, string?];
    if (action === "OVERFLOW") {
      overflow = /^(wrap|sat|fail)$/i.test(type) ? type.toUpperCase() : fail("Invalid OVERFLOW type specified");
      continue;
    }
    const isSigned = /^i/i.test(type);
    const width = Number(type.slice(1));
    if (!/^[iu][1-9]\d?$/i.test(type) || width > (isSigned ? 64 : 63))
      fail("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.");
    fields.push({
      action,
      overflow,
      isSigned,
      width,
      offset: parseOffset(offset, width),
      amount: parseBigInteger(amount ?? "0"),
    });
  }
  return fields;
}

function accessFields({ db, key, args }: Call, isReadOnly: boolean): Reply {
  const fields = parseFields(args);
  if (isReadOnly && fields.some(({ action }) => action !== "GET")) fail("BITFIELD_RO only supports the GET subcommand");
  const before = db.as("string", key) ?? "";
  let value = before;
  const replies = fields.map(({ action, overflow, isSigned, width, offset, amount }) => {
    const wrap = (number: bigint) => (isSigned ? BigInt.asIntN(width, number) : BigInt.asUintN(width, number));
    const old = wrap(BigInt(`0b${Array.from({ length: width }, (_, at) => bitAt(value, offset + at)).join("")}`));
    if (action === "GET") return old;
    value = value.padEnd(Math.ceil((offset + width) / 8), "\0");
    const wanted = action === "INCRBY" ? old + amount : isSigned ? amount : BigInt.asUintN(64, amount);
    let next = wrap(wanted);
    if (next !== wanted && overflow === "FAIL") return null;
    const lowest = isSigned ? -(1n << BigInt(width - 1)) : 0n;
    if (next !== wanted && overflow === "SAT") next = wanted < lowest ? lowest : wrap(lowest - 1n);
    for (let at = 0; at < width; at++)
      value = withBit(value, offset + at, Number((next >> BigInt(width - 1 - at)) & 1n));
    return action === "SET" ? old : next;
  });
  if (value !== before) db.save(key, value, "setbit");
  return replies;
}
