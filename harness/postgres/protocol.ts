// The messages of PostgreSQL's protocol, version 3:
// https://www.postgresql.org/docs/current/protocol-message-formats.html

/** The request codes that identify a client's first message. */
export const STARTUP = 196_608;
export const CANCEL = 80_877_102;
export const SSL = 80_877_103;
export const GSS = 80_877_104;
/** The pseudo-type of startup messages. They have no type byte, and the first byte of their length is zero. */
export const OPENING = "\0";

/** The type bytes of client messages. */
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

/** The type bytes of the server messages that Holdfast needs to delimit replies. */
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

/** The size of a startup message's header: its length and its request code. */
export const OPENING_BYTES = 8;

export const isPostgres = (bytes: Buffer): boolean =>
  bytes.length >= 8 && bytes[0] === 0 && [STARTUP, CANCEL, SSL, GSS].includes(bytes.readInt32BE(4));

export const int32 = (value: number): Buffer => Buffer.from([value >>> 24, value >>> 16, value >>> 8, value]);
export const readType = (message: Buffer): string => String.fromCharCode(message[0]!);
export const isReady = (message: Buffer): boolean => readType(message) === "Z";
/** The authentication code with which a server requests a cleartext password. */
export const CLEARTEXT_PASSWORD = 3;
export const asksForPassword = (message: Buffer): boolean =>
  readType(message) === "R" && message.readInt32BE(5) === CLEARTEXT_PASSWORD;
/** Reads a message's null-terminated strings, starting at this offset. */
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

/** A PostgreSQL error. `code` is its SQLSTATE. */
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

/** Whether a message is a FATAL error, after which the server closes the connection. */
export const isFatal = (message: Buffer): boolean => readType(message) === "E" && readField(message, "V") === "FATAL";

export type Row = (string | null)[];

/**
 * Reads the values of a DataRow or Bind message. `from` is the offset of their count. Values missing from a truncated
 * message are null.
 */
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
  /** The parameters' type OIDs. A type that the client leaves for the server to infer is 0 or absent. */
  parameterTypes: number[];
}

export function readParse(parse: Buffer): [name: string, statement: PreparedStatement] {
  const [name = "", sql = ""] = readTexts(parse);
  const parameterTypes: number[] = [];
  for (let at = skipTwoTexts(parse) + 2; at + 4 <= parse.length; at += 4) parameterTypes.push(parse.readUInt32BE(at));
  return [name, { sql, parameterTypes }];
}

/** Returns the offset after the two strings with which Parse and Bind messages begin. */
const skipTwoTexts = (message: Buffer): number => message.indexOf(0, message.indexOf(0, 5) + 1) + 1;

/** The name of the prepared statement in a Bind. */
export function readBoundName(bind: Buffer): string {
  const from = bind.indexOf(0, 5) + 1;
  return bind.toString("utf8", from, bind.indexOf(0, from));
}

/** Returns the offset of the field in a Bind message that holds the number of parameter values. */
function findBoundValues(bind: Buffer): number {
  const formats = skipTwoTexts(bind);
  return formats + 2 + 2 * bind.readUInt16BE(formats);
}

/**
 * Whether a Bind parameter is in binary format. A Bind has no format code (all text), one for all parameters, or one
 * for each.
 */
function isBoundInBinary(bind: Buffer, index: number): boolean {
  const formats = skipTwoTexts(bind);
  const count = bind.readUInt16BE(formats);
  return count > 0 && bind.readUInt16BE(formats + 2 + 2 * Math.min(index, count - 1)) === 1;
}

export const readBoundValues = (bind: Buffer, decodeBinary: (bytes: Buffer, index: number) => string = String): Row =>
  readValues(bind, findBoundValues(bind), (bytes, index) =>
    isBoundInBinary(bind, index) ? decodeBinary(bytes, index) : String(bytes),
  );

/** Returns a copy of a Bind message with one parameter replaced. */
export function changeBoundValue(bind: Buffer, index: number, text: string): Buffer {
  const skipValue = (at: number) => at + 4 + Math.max(0, bind.readInt32BE(at));
  let from = findBoundValues(bind) + 2;
  for (let skipped = 0; skipped < index; skipped++) from = skipValue(from);
  const value = Buffer.from(text);
  return encode("B", bind.subarray(5, from), int32(value.length), value, bind.subarray(skipValue(from)));
}

/** Reads each column's type OID from a RowDescription message. */
export function readColumns(description: Buffer): Column[] {
  let at = 7;
  return Array.from({ length: description.readUInt16BE(5) }, () => {
    const end = description.indexOf(0, at);
    const name = description.toString("utf8", at, end);
    at = end + 19;
    return { name, type: description.readUInt32BE(at - 12) };
  });
}

export interface Column {
  name: string;
  /** The type's OID. */
  type: number;
}

/** Rewrites the SQL of a Query or Parse message. Other messages are returned unchanged. */
export function changeSql(message: Buffer, change: (sql: string) => string): Buffer {
  const type = readType(message);
  if (type !== "Q" && type !== "P") return message;
  const from = type === "P" ? message.indexOf(0, 5) + 1 : 5;
  const to = message.indexOf(0, from);
  const sql = message.toString("utf8", from, to);
  const changed = change(sql);
  return changed === sql ? message : encode(type, message.subarray(5, from), changed, message.subarray(to + 1));
}

/** The size of a message's type byte and length field. */
const HEADER_BYTES = 5;

/** Splits a byte stream into PostgreSQL protocol messages. */
export class Framer {
  private readonly keptBytes: number;
  private isOpening: boolean;
  /** The buffered chunks of the incomplete message. */
  private parts: Buffer[] = [];
  private seenBytes = 0;
  /** The current message's total length. Undefined until its header has arrived. */
  private wholeBytes: number | undefined;

  /**
   * @param keptBytes the length after which messages may be truncated, for callers that forward the original bytes
   * themselves
   */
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
    for (let at = 0; at < chunk.length;) {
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
    // If the header began in an earlier chunk, `at` is 0, so it is also the right offset into the joined buffer.
    const header = this.isMidMessage ? Buffer.concat([...this.parts, chunk], HEADER_BYTES) : chunk;
    return Math.max(HEADER_BYTES, this.isOpening ? header.readUInt32BE(at) : header.readUInt32BE(at + 1) + 1);
  }
}

/** Whether a message requests TLS or GSS encryption. The server answers it with a single byte instead of a message. */
export const asksForEncryption = (message: Buffer): boolean =>
  message.length === 8 && message[0] === 0 && [SSL, GSS].includes(message.readInt32BE(4));
