// The messages of PostgreSQL's protocol, version 3: https://www.postgresql.org/docs/current/protocol-message-formats.html

/** The codes of a client's first message. */
export const STARTUP = 196_608;
export const CANCEL = 80_877_102;
export const SSL = 80_877_103;
export const GSS = 80_877_104;
/** The first messages of a client have no letter. They begin with their length, whose first byte is zero. */
export const OPENING = "\0";

/** The letters of a client's other messages. */
export const CLIENT = {
  Bind: "B",
  Close: "C",
  CopyData: "d",
  CopyDone: "c",
  CopyFail: "f",
  Describe: "D",
  Execute: "E",
  Flush: "H",
  FunctionCall: "F",
  Parse: "P",
  Password: "p",
  Query: "Q",
  Sync: "S",
  Terminate: "X",
} as const;

/** The letters of the messages by which a server's replies are followed. */
export const SERVER = {
  BindComplete: "2",
  CloseComplete: "3",
  CommandComplete: "C",
  CopyInResponse: "G",
  DataRow: "D",
  EmptyQueryResponse: "I",
  ErrorResponse: "E",
  NoData: "n",
  Notification: "A",
  ParseComplete: "1",
  PortalSuspended: "s",
  ReadyForQuery: "Z",
  RowDescription: "T",
} as const;

/** The length and the code, with which each first message begins. */
export const OPENING_BYTES = 8;

export const isPostgres = (bytes: Buffer): boolean =>
  bytes.length >= 8 && bytes[0] === 0 && [STARTUP, CANCEL, SSL, GSS].includes(bytes.readInt32BE(4));

export const int32 = (value: number): Buffer => Buffer.from([value >>> 24, value >>> 16, value >>> 8, value]);
export const readType = (message: Buffer): string => String.fromCharCode(message[0]!);
export const isReady = (message: Buffer): boolean => readType(message) === "Z";
/** The code of a server's request for the password as it is. */
export const CLEARTEXT_PASSWORD = 3;
export const asksForPassword = (message: Buffer): boolean =>
  readType(message) === "R" && message.readInt32BE(5) === CLEARTEXT_PASSWORD;
/** The texts of a message from this offset on. Each ends with a zero. */
export const readTexts = (message: Buffer, from = 5): string[] => message.toString("utf8", from).split("\0");

export function encode(type: string, ...parts: (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => (typeof part === "string" ? Buffer.from(`${part}\0`) : part)));
  return Buffer.concat([Buffer.from(type), int32(body.length + 4), body]);
}

export const encodeStartup = (parameters: Iterable<readonly [string, string]>, version = STARTUP): Buffer =>
  encode("", int32(version), ...[...parameters].flat(), "");

export function readStartup(message: Buffer): Map<string, string> {
  const pairs = message.toString("utf8", 8).matchAll(/([^\0]+)\0([^\0]*)\0/g);
  return new Map([...pairs].map(([, name = "", value = ""]) => [name, value]));
}

/** An error of the server, by its SQLSTATE. */
export interface SqlError {
  code: string;
  text: string;
  detail?: string;
}

export const encodeError = (severity: "ERROR" | "FATAL", { code, text, detail }: SqlError): Buffer =>
  encode("E", `S${severity}`, `V${severity}`, `C${code}`, `M${text}`, ...(detail ? [`D${detail}`] : []), "");

/** A field of an error or a notice: V is its severity, C its code, M its message, W where it happened. */
export const readField = (error: Buffer, letter: "V" | "C" | "M" | "W"): string =>
  (readTexts(error).find((text) => text[0] === letter) ?? "").slice(1);

/** After such an error, the server closes the connection. */
export const isFatal = (message: Buffer): boolean => readType(message) === "E" && readField(message, "V") === "FATAL";

export type Row = (string | null)[];

/** The values of a row or of a Bind, from the offset of their count. Those that a `Framer` has cut off are null. */
export function readValues(message: Buffer, from = 5, decode: (bytes: Buffer, column: number) => string = String): Row {
  let at = from + 2;
  return Array.from({ length: message.readUInt16BE(from) }, (_, column) => {
    const length = at + 4 > message.length ? -1 : message.readInt32BE(at);
    at += 4 + Math.max(0, length);
    return length < 0 ? null : decode(message.subarray(at - length, at), column);
  });
}

export interface PreparedStatement {
  sql: string;
  /** A client may leave types to the server. They are then 0 or absent. */
  parameterTypes: number[];
}

export function readParse(parse: Buffer): [name: string, statement: PreparedStatement] {
  const [name = "", sql = ""] = readTexts(parse);
  const parameterTypes: number[] = [];
  for (let at = skipTwoTexts(parse) + 2; at + 4 <= parse.length; at += 4) parameterTypes.push(parse.readUInt32BE(at));
  return [name, { sql, parameterTypes }];
}

/** A Parse and a Bind both begin with two texts. */
const skipTwoTexts = (message: Buffer): number => message.indexOf(0, message.indexOf(0, 5) + 1) + 1;

/** The name of the prepared statement in a Bind. */
export function readBoundName(bind: Buffer): string {
  const from = bind.indexOf(0, 5) + 1;
  return bind.toString("utf8", from, bind.indexOf(0, from));
}

/** The offset of the count of a Bind's values. */
function findBoundValues(bind: Buffer): number {
  const formats = skipTwoTexts(bind);
  return formats + 2 + 2 * bind.readUInt16BE(formats);
}

/** A Bind has no format if all values are text, one format for all, or one for each. */
function isBoundInBinary(bind: Buffer, index: number): boolean {
  const formats = skipTwoTexts(bind);
  const count = bind.readUInt16BE(formats);
  return count > 0 && bind.readUInt16BE(formats + 2 + 2 * Math.min(index, count - 1)) === 1;
}

export const readBoundValues = (bind: Buffer, decodeBinary: (bytes: Buffer, index: number) => string = String): Row =>
  readValues(bind, findBoundValues(bind), (bytes, index) =>
    isBoundInBinary(bind, index) ? decodeBinary(bytes, index) : String(bytes),
  );

/** Gives one parameter of a Bind another text. */
export function changeBoundValue(bind: Buffer, index: number, text: string): Buffer {
  const skipValue = (at: number) => at + 4 + Math.max(0, bind.readInt32BE(at));
  let from = findBoundValues(bind) + 2;
  for (let skipped = 0; skipped < index; skipped++) from = skipValue(from);
  const value = Buffer.from(text);
  return encode("B", bind.subarray(5, from), int32(value.length), value, bind.subarray(skipValue(from)));
}

/** The OIDs of the types of the columns in a RowDescription. */
export function readColumnTypes(description: Buffer): number[] {
  let at = 7;
  return Array.from({ length: description.readUInt16BE(5) }, () => {
    at = description.indexOf(0, at) + 19;
    return description.readUInt32BE(at - 12);
  });
}

/** Gives a Query or a Parse another text. Other messages stay as they are. */
export function changeSql(message: Buffer, change: (sql: string) => string): Buffer {
  const type = readType(message);
  if (type !== "Q" && type !== "P") return message;
  const from = type === "P" ? message.indexOf(0, 5) + 1 : 5;
  const to = message.indexOf(0, from);
  const sql = message.toString("utf8", from, to);
  const changed = change(sql);
  return changed === sql ? message : encode(type, message.subarray(5, from), changed, message.subarray(to + 1));
}

/** The letter and the length of a message. */
const HEADER_BYTES = 5;

/** Cuts bytes into messages. */
export class Framer {
  private readonly keptBytes: number;
  private isOpening: boolean;
  /** What is kept of the unfinished message. */
  private parts: Buffer[] = [];
  private seenBytes = 0;
  /** Undefined if its header has not come yet. */
  private wholeBytes: number | undefined;

  /** @param keptBytes a longer message may be cut after this length, for a reader that passes the bytes on by itself */
  constructor(from: "client" | "server", keptBytes = Number.POSITIVE_INFINITY) {
    this.isOpening = from === "client";
    this.keptBytes = keptBytes;
  }

  get isMidMessage(): boolean {
    return this.seenBytes > 0;
  }

  push(chunk: Buffer): Buffer[] {
    const messages: Buffer[] = [];
    this.scan(chunk, (message) => messages.push(message));
    return messages;
  }

  /** Calls back for each message that ends in this chunk, with the offset of its end. */
  scan(chunk: Buffer, onMessage: (message: Buffer, end: number) => void): void {
    for (let at = 0; at < chunk.length; ) {
      this.wholeBytes ??= this.readLength(chunk, at);
      const part = chunk.subarray(at, at + (this.wholeBytes ?? HEADER_BYTES) - this.seenBytes);
      if (this.seenBytes < this.keptBytes) this.parts.push(part);
      this.seenBytes += part.length;
      at += part.length;
      if (this.seenBytes !== this.wholeBytes) return;
      const message = this.parts.length === 1 ? this.parts[0]! : Buffer.concat(this.parts);
      this.parts = [];
      this.seenBytes = 0;
      this.wholeBytes = undefined;
      this.isOpening &&= asksForEncryption(message);
      onMessage(message, at);
    }
  }

  private readLength(chunk: Buffer, at: number): number | undefined {
    if (this.seenBytes + chunk.length - at < HEADER_BYTES) return undefined;
    // A message can only go on at the start of a chunk, where `at` is 0.
    const header = this.isMidMessage ? Buffer.concat([...this.parts, chunk], HEADER_BYTES) : chunk;
    return Math.max(HEADER_BYTES, this.isOpening ? header.readUInt32BE(at) : header.readUInt32BE(at + 1) + 1);
  }
}

/** The answer to it is one byte, and no message. */
export const asksForEncryption = (message: Buffer): boolean =>
  message.length === 8 && message[0] === 0 && [SSL, GSS].includes(message.readInt32BE(4));
