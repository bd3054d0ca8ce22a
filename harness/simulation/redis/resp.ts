/**
 * What a command answers. Strings are byte strings: one character for each byte, as in Latin-1, so that any bytes can be
 * kept in them.
 */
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
  | ScoredReply
  | PairsReply
  | Verbatim;

/** A status, as in `+OK`. */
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

/** A number that is a string in RESP 2. */
export class Double {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
}

/** True or false; 1 or 0 in RESP 2. */
class BooleanReply {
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

/** Members and their scores: pairs in RESP 3, one after the other in RESP 2. */
export class ScoredReply {
  readonly members: readonly { member: string; score: number }[];
  constructor(members: readonly { member: string; score: number }[]) {
    this.members = members;
  }
}

/** Names with their values: a map in RESP 3, an array of pairs in RESP 2. */
export class PairsReply {
  readonly pairs: readonly (readonly [string, Reply])[];
  constructor(pairs: readonly (readonly [string, Reply])[]) {
    this.pairs = pairs;
  }
}

/** Text for people, as `INFO` answers; a plain string in RESP 2. */
export class Verbatim {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

export const OK = new Status("OK");
export const NULL_ARRAY = new NullArray();

/** A reply as bytes in a byte string. */
export function encodeReply(reply: Reply, protocol: 2 | 3): string {
  if (reply === null) return protocol === 3 ? "_\r\n" : "$-1\r\n";
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`;
  if (typeof reply === "number" || typeof reply === "bigint") return `:${reply}\r\n`;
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
  if (reply instanceof ScoredReply) {
    const items = reply.members.map(({ member, score }) => [member, new Double(score)]);
    return encodeReply(protocol === 3 ? items : items.flat(), protocol);
  }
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
  if (value === Number.POSITIVE_INFINITY) return "inf";
  if (value === Number.NEGATIVE_INFINITY) return "-inf";
  if (Object.is(value, -0)) return "-0";
  const exponent = value === 0 ? 0 : Number(value.toExponential(16).split("e")[1]);
  if (exponent >= -4 && exponent < 17) return withoutZeros(value.toFixed(Math.min(100, 16 - exponent)));
  const [digits, power] = value.toExponential(16).split("e") as [string, string];
  return `${withoutZeros(digits)}e${power[0]}${power.slice(1).padStart(2, "0")}`;
}

const withoutZeros = (digits: string) => (digits.includes(".") ? digits.replace(/\.?0+$/, "") : digits);

/** Cuts what a client sends into commands: arrays of byte strings. */
export class RequestParser {
  #rest = "";

  /**
   * Adds bytes, and returns the commands that are now complete.
   * @throws ErrorReply if the bytes are not RESP. The caller must then close the connection
   */
  push(bytes: Buffer): string[][] {
    const text = this.#rest + bytes.toString("latin1");
    const commands: string[][] = [];
    let at = 0;
    while (at < text.length) {
      const parsed = text[at] === "*" ? parseArray(text, at) : parseInline(text, at);
      if (!parsed) break;
      if (parsed.args.length > 0) commands.push(parsed.args);
      at = parsed.end;
    }
    this.#rest = text.slice(at);
    return commands;
  }
}

function parseArray(text: string, start: number): { args: string[]; end: number } | undefined {
  let lineEnd = text.indexOf("\r\n", start);
  if (lineEnd < 0) return undefined;
  const count = Number(text.slice(start + 1, lineEnd));
  if (!Number.isInteger(count)) throw new ErrorReply("ERR Protocol error: invalid multibulk length");
  const args: string[] = [];
  let at = lineEnd + 2;
  while (args.length < count) {
    lineEnd = text.indexOf("\r\n", at);
    if (lineEnd < 0) return undefined;
    if (text[at] !== "$") throw new ErrorReply(`ERR Protocol error: expected '$', got '${text[at]}'`);
    const length = Number(text.slice(at + 1, lineEnd));
    if (!Number.isInteger(length) || length < 0) throw new ErrorReply("ERR Protocol error: invalid bulk length");
    const from = lineEnd + 2;
    if (text.length < from + length + 2) return undefined;
    args.push(text.slice(from, from + length));
    at = from + length + 2;
  }
  return { args, end: at };
}

/** Parses an inline command: one line of words. */
function parseInline(text: string, start: number): { args: string[]; end: number } | undefined {
  const lineEnd = text.indexOf("\n", start);
  if (lineEnd < 0) return undefined;
  return { args: text.slice(start, lineEnd).trim().split(/\s+/).filter(Boolean), end: lineEnd + 1 };
}
