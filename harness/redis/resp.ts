/** A Redis reply. Its strings are binary-safe: each character is one byte, as in Latin-1. */
export type Reply =
  | null
  | number
  | bigint
  | string
  | readonly Reply[]
  | Status
  | ErrorReply
  | NullArray
  | Double
  | BooleanReply
  | MapReply
  | SetReply
  | Push
  | BigNumber
  | PairList
  | PairsReply
  | Verbatim;

/** A RESP simple string reply, such as `+OK`. */
export class Status {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/** An error, as in `-ERR unknown command`. Commands may throw it as well as return it. */
export class ErrorReply {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/** A null in place of an array. RESP 2 has a separate encoding for it. */
class NullArray {}

/** A floating-point reply. RESP 2 encodes it as a string. */
export class Double {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
}

/** A boolean reply. RESP 2 encodes it as 1 or 0. */
export class BooleanReply {
  readonly value: boolean;
  constructor(value: boolean) {
    this.value = value;
  }
}

/** A map. In RESP 2, it is a flat list of names and values. */
export class MapReply {
  readonly flat: readonly Reply[];
  constructor(flat: readonly Reply[]) {
    this.flat = flat;
  }

  static of(facts: Readonly<Record<string, Reply>>): MapReply {
    const flat: Reply[] = [];
    for (const name in facts) flat.push(name, facts[name]!);
    return new MapReply(flat);
  }
}

/** A set. In RESP 2, it is an array. */
export class SetReply {
  readonly members: readonly Reply[];
  constructor(members: readonly Reply[]) {
    this.members = members;
  }
}

/** A message that answers no command, such as a message of a channel. In RESP 2, it is an array. */
export class Push {
  readonly items: readonly Reply[];
  constructor(items: readonly Reply[]) {
    this.items = items;
  }
}

/** An integer of any length. In RESP 2, it is a string. */
export class BigNumber {
  readonly digits: string;
  constructor(digits: string) {
    this.digits = digits;
  }
}

/** A list of pairs, such as members with their scores. RESP 3 nests the pairs, and RESP 2 flattens them. */
export class PairList {
  readonly pairs: readonly (readonly [string, Reply])[];
  constructor(pairs: readonly (readonly [string, Reply])[]) {
    this.pairs = pairs;
  }
}

/** Names with their values: a map in RESP 3, an array of pairs in RESP 2. */
export class PairsReply {
  readonly pairs: readonly (readonly [string, Reply])[];
  constructor(pairs: readonly (readonly [string, Reply])[]) {
    this.pairs = pairs;
  }
}

/** A verbatim string, such as the reply to `INFO`. In RESP 2, it is a plain string. */
export class Verbatim {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

export const OK = new Status("OK");
export const NULL_ARRAY = new NullArray();

/** Encodes a reply in RESP, as a Latin-1 string. */
export function encodeReply(reply: Reply, protocol: 2 | 3): string {
  if (reply === null) return protocol === 3 ? "_\r\n" : "$-1\r\n";
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`;
  if (typeof reply === "bigint" || Number.isSafeInteger(reply)) return `:${reply}\r\n`;
  // Clamp to the largest 64-bit integer, because a timestamp near 2^63 may have been rounded up as a double.
  if (typeof reply === "number") return `:${reply < 2 ** 63 ? BigInt(reply) : 2n ** 63n - 1n}\r\n`;
  if (reply instanceof Status) return `+${reply.text}\r\n`;
  if (reply instanceof ErrorReply) return `-${reply.text.replace(/[\r\n]/g, " ")}\r\n`;
  if (reply instanceof NullArray) return protocol === 3 ? "_\r\n" : "*-1\r\n";
  if (reply instanceof Double) {
    return protocol === 3 ? `,${formatDouble(reply.value)}\r\n` : encodeReply(formatDouble(reply.value), 2);
  }
  if (reply instanceof BooleanReply)
    return protocol === 3 ? `#${reply.value ? "t" : "f"}\r\n` : `:${reply.value ? 1 : 0}\r\n`;
  if (reply instanceof MapReply) {
    return protocol === 3 ? encodeItems(`%${reply.flat.length / 2}`, reply.flat, 3) : encodeReply(reply.flat, 2);
  }
  if (reply instanceof SetReply)
    return encodeItems(`${protocol === 3 ? "~" : "*"}${reply.members.length}`, reply.members, protocol);
  if (reply instanceof Push)
    return encodeItems(`${protocol === 3 ? ">" : "*"}${reply.items.length}`, reply.items, protocol);
  if (reply instanceof PairList) return encodeReply(protocol === 3 ? reply.pairs : reply.pairs.flat(), protocol);
  if (reply instanceof BigNumber) return protocol === 3 ? `(${reply.digits}\r\n` : encodeReply(reply.digits, 2);
  if (reply instanceof PairsReply)
    return protocol === 3 ? encodeReply(new MapReply(reply.pairs.flat()), 3) : encodeReply(reply.pairs, 2);
  if (reply instanceof Verbatim)
    return protocol === 3 ? `=${reply.text.length + 4}\r\ntxt:${reply.text}\r\n` : encodeReply(reply.text, 2);
  return encodeItems(`*${reply.length}`, reply, protocol);
}

function encodeItems(head: string, items: readonly Reply[], protocol: 2 | 3): string {
  let bytes = `${head}\r\n`;
  for (const item of items) bytes += encodeReply(item, protocol);
  return bytes;
}

/** A number as Redis 7.0 writes it, which is `%.17g` of the C library. */
export function formatDouble(value: number): string {
  if (Number.isNaN(value)) return "nan";
  if (value === Number.POSITIVE_INFINITY) return "inf";
  if (value === Number.NEGATIVE_INFINITY) return "-inf";
  if (Object.is(value, -0)) return "-0";
  if (Number.isSafeInteger(value)) return String(value);
  const exponent = Number(value.toExponential(16).split("e")[1]);
  if (exponent >= -4 && exponent < 17) return withoutZeros(value.toFixed(Math.min(100, 16 - exponent)));
  const [digits, power] = value.toExponential(16).split("e") as [string, string];
  return `${withoutZeros(digits)}e${power[0]}${power.slice(1).padStart(2, "0")}`;
}

const withoutZeros = (digits: string) => (digits.includes(".") ? digits.replace(/\.?0+$/, "") : digits);

const LONGEST_BULK = 512 * 2 ** 20;
const LONGEST_LINE = 64 * 2 ** 10;

/** Parses a client's byte stream into commands, each an array of Latin-1 strings. */
export class RequestParser {
  #rest = "";
  /** The length that the buffer must reach before parsing can make progress. */
  #neededLength = 0;
  /** The command that is being read, and how many words it will have. */
  #words: string[] = [];
  #count = 0;

  /**
   * Adds bytes, and appends the commands that are now complete.
   * @throws ErrorReply if the bytes are not RESP. The caller must then close the connection
   */
  push(bytes: Buffer, commands: string[][]): void {
    this.#rest += bytes.toString("latin1");
    if (this.#rest.length < this.#neededLength) return;
    const text = this.#rest;
    let at = 0;
    this.#neededLength = 0;
    for (let lineEnd = text.indexOf("\n"); lineEnd >= 0; lineEnd = text.indexOf("\n", at)) {
      if (this.#count > 0) {
        if (text[at] !== "$") refuse(`expected '$', got '${text[at]}'`);
        const length = parseLength(text, at, lineEnd);
        if (!(length >= 0 && length <= LONGEST_BULK)) refuse("invalid bulk length");
        if (text.length < lineEnd + length + 3) {
          this.#neededLength = lineEnd + length + 3 - at;
          break;
        }
        this.#words.push(text.slice(lineEnd + 1, lineEnd + 1 + length));
        lineEnd += length + 2;
      } else if (text[at] === "*") {
        this.#count = parseLength(text, at, lineEnd);
        if (!(this.#count < 2 ** 31)) refuse("invalid multibulk length");
      } else this.#words = text.slice(at, lineEnd).split(/\s+/).filter(Boolean);
      at = lineEnd + 1;
      if (this.#words.length === 0 || this.#words.length < this.#count) continue;
      commands.push(this.#words);
      this.#words = [];
      this.#count = 0;
    }
    this.#rest = text.slice(at);
    if (this.#neededLength === 0 && this.#rest.length > LONGEST_LINE) refuse("too big inline request");
  }
}

/** Parses the length in a header such as `$5`. Returns NaN if it is invalid. */
function parseLength(text: string, start: number, lineEnd: number): number {
  const length = lineEnd - start > 2 ? Number(text.slice(start + 1, lineEnd - 1)) : Number.NaN;
  return Number.isInteger(length) ? length : Number.NaN;
}

function refuse(reason: string): never {
  throw new ErrorReply(`ERR Protocol error: ${reason}`);
}
