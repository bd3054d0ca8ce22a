/**
 * One RESP frame: a request, a reply or a push. The framer reuses one instance, so callers must not retain it. Data is
 * copied only when `bytes` is read for a frame that spans several chunks.
 */
export class Frame {
  /** The chunk in which the frame ends. Its part there is `[start, end)`. */
  chunk: Buffer = noBytes;
  start = 0;
  end = 0;
  /**
   * The frame's bytes from earlier chunks, in order. Unless `keepsWholeFrames` is set, a large frame's bytes are
   * incomplete.
   */
  earlierParts: Buffer[] = [];

  /** The frame's bytes as one buffer. Unless `keepsWholeFrames` is set, the middle of a large frame may be missing. */
  get bytes(): Buffer {
    const last = this.chunk.subarray(this.start, this.end);
    return this.earlierParts.length === 0 ? last : Buffer.concat([...this.earlierParts, last]);
  }
}

/**
 * Splits a byte stream into RESP frames. The bytes may arrive in chunks of any size.
 *
 * Of a frame that spans several chunks, the framer keeps the first 64 KiB, which contain the command name and keys.
 */
export abstract class Framer {
  readonly frame = new Frame();
  /**
   * Whether to buffer all of an incomplete frame, rather than only its start. Needed when only whole frames are
   * forwarded.
   */
  keepsWholeFrames = false;
  /** Set once the stream cannot be parsed as RESP. No further frames are reported. */
  hasGivenUp = false;
  /** Whether the bytes scanned so far end inside a frame. */
  isMidFrame = false;
  /** The value of the digits read so far in a RESP header: a string's length or an element count. */
  protected number = 0;
  protected isNegative = false;
  protected isNumberRead = false;
  /** The remaining bytes of the string that is being read, including its line end. */
  protected bytesLeft = 0;
  private readonly onFrame: (frame: Frame) => void;
  private keptBytes = 0;

  constructor(onFrame: (frame: Frame) => void) {
    this.onFrame = onFrame;
  }

  /** Reads the next chunk. Calls back once for each frame that ends in it. */
  scan(chunk: Buffer): void {
    if (this.hasGivenUp) return;
    this.frame.chunk = chunk;
    this.frame.start = 0;
    this.read(chunk);
    if (this.isMidFrame && !this.hasGivenUp) this.keep(chunk.subarray(this.frame.start));
  }

  giveUp(): void {
    this.hasGivenUp = true;
    this.isMidFrame = false;
  }

  protected abstract read(chunk: Buffer): void;

  protected startNumber(): void {
    this.number = 0;
    this.isNegative = false;
    this.isNumberRead = false;
  }

  /**
   * Parses the digits of a RESP header into `number`, and returns the next offset. Sets `isNumberRead` at the end of
   * the line.
   */
  protected readNumber(chunk: Buffer, from: number): number {
    let at = from;
    while (at < chunk.length) {
      const byte = chunk[at++] as number;
      if (byte >= zero && byte <= nine) this.number = this.number * 10 + (byte - zero);
      else if (byte === newline) {
        this.isNumberRead = true;
        return at;
      } else if (byte === minus) this.isNegative = true;
      else if (byte !== carriageReturn) {
        this.giveUp();
        return at;
      }
    }
    return at;
  }

  /** Skips the bytes of a string that are in this chunk, and returns the offset after them. */
  protected skipString(chunk: Buffer, from: number): number {
    const length = Math.min(this.bytesLeft, chunk.length - from);
    this.bytesLeft -= length;
    return from + length;
  }

  /** Reports the frame that ends at the offset `end`, and starts the next frame there. */
  protected endFrame(end: number): void {
    const { frame } = this;
    frame.end = end;
    this.isMidFrame = false;
    this.onFrame(frame);
    frame.start = end;
    if (frame.earlierParts.length > 0) {
      frame.earlierParts = [];
      this.keptBytes = 0;
    }
  }

  private keep(part: Buffer): void {
    if (!this.keepsWholeFrames && this.keptBytes >= maxKeptBytes) return;
    this.frame.earlierParts.push(part);
    this.keptBytes += part.length;
  }
}

const noBytes = Buffer.alloc(0);
const maxKeptBytes = 64 * 1024;

/**
 * Splits a client's byte stream into requests: arrays of bulk strings, and inline commands. Empty lines and `*0`, which
 * Redis does not answer, also count as frames.
 */
export class RequestFramer extends Framer {
  private state: RequestState = RequestState.start;
  private argumentsLeft = 0;

  protected read(chunk: Buffer): void {
    const length = chunk.length;
    let at = 0;
    while (at < length) {
      switch (this.state) {
        case RequestState.start:
          if (this.hasGivenUp) return;
          this.frame.start = at;
          this.isMidFrame = true;
          if (chunk[at] === asterisk) {
            at++;
            this.startNumber();
            this.state = RequestState.count;
          } else {
            this.state = RequestState.inline;
          }
          break;
        case RequestState.inline: {
          const lineEnd = chunk.indexOf(newline, at);
          if (lineEnd === -1) return;
          at = lineEnd + 1;
          this.endRequest(at);
          break;
        }
        case RequestState.count:
          at = this.readNumber(chunk, at);
          if (!this.isNumberRead) return;
          if (this.isNegative || this.number === 0) this.endRequest(at);
          else {
            this.argumentsLeft = this.number;
            this.state = RequestState.dollar;
          }
          break;
        case RequestState.dollar:
          if (chunk[at] !== dollar) {
            this.giveUp();
            return;
          }
          at++;
          this.startNumber();
          this.state = RequestState.length;
          break;
        case RequestState.length:
          at = this.readNumber(chunk, at);
          if (!this.isNumberRead) return;
          if (this.isNegative) {
            this.giveUp();
            return;
          }
          this.bytesLeft = this.number + 2;
          this.state = RequestState.argument;
          break;
        case RequestState.argument:
          at = this.skipString(chunk, at);
          if (this.bytesLeft > 0) return;
          if (--this.argumentsLeft === 0) this.endRequest(at);
          else this.state = RequestState.dollar;
          break;
      }
    }
  }

  private endRequest(end: number): void {
    this.state = RequestState.start;
    this.endFrame(end);
  }
}

type RequestState = (typeof RequestState)[keyof typeof RequestState];
const RequestState = { start: 0, inline: 1, count: 2, dollar: 3, length: 4, argument: 5 } as const;

/**
 * Finds replies and pushes in a server's bytes, RESP2 and RESP3. An attribute belongs to the reply that follows it.
 * Nested arrays and maps need no stack: it is enough to count the values that are still to come.
 */
export class ReplyFramer extends Framer {
  private state: ReplyState = ReplyState.type;
  private type = 0;
  private valuesLeft = 1;

  protected read(chunk: Buffer): void {
    const length = chunk.length;
    let at = 0;
    while (at < length) {
      switch (this.state) {
        case ReplyState.type:
          if (this.hasGivenUp) return;
          if (!this.isMidFrame) {
            this.isMidFrame = true;
            this.frame.start = at;
          }
          if (!this.beginValue(chunk[at] as number)) return;
          at++;
          break;
        case ReplyState.line: {
          const lineEnd = endOfLine(chunk, at);
          if (lineEnd === -1) return;
          at = lineEnd + 1;
          this.endValue(at);
          break;
        }
        case ReplyState.number:
          at = this.readNumber(chunk, at);
          if (!this.isNumberRead) return;
          this.endNumber(at);
          break;
        case ReplyState.string:
          at = this.skipString(chunk, at);
          if (this.bytesLeft > 0) return;
          this.endValue(at);
          break;
      }
    }
  }

  private beginValue(type: number): boolean {
    switch (formatOf[type]) {
      case "line":
        this.state = ReplyState.line;
        return true;
      case "string":
      case "aggregate":
        this.type = type;
        this.startNumber();
        this.state = ReplyState.number;
        return true;
      default:
        this.giveUp();
        return false;
    }
  }

  /**
   * Handles a header's number, which is a string's length or an aggregate's element count. A negative number means
   * null.
   */
  private endNumber(at: number): void {
    if (formatOf[this.type] === "string") {
      if (this.isNegative) {
        this.endValue(at);
        return;
      }
      this.bytesLeft = this.number + 2;
      this.state = ReplyState.string;
      return;
    }
    if (!this.isNegative) {
      const isPairs = this.type === percent || this.type === bar;
      this.valuesLeft += isPairs ? 2 * this.number : this.number;
    }
    // A RESP3 attribute (`|`) only annotates the value that follows it, so it does not count as a value.
    if (this.type === bar) this.state = ReplyState.type;
    else this.endValue(at);
  }

  private endValue(at: number): void {
    this.state = ReplyState.type;
    if (--this.valuesLeft > 0) return;
    this.valuesLeft = 1;
    this.endFrame(at);
  }
}

/**
 * Finds the end of a RESP status or integer line. These are short, and up to a few dozen bytes a loop beats the native
 * search.
 */
function endOfLine(chunk: Buffer, from: number): number {
  const near = Math.min(from + 48, chunk.length);
  for (let at = from; at < near; at++) if (chunk[at] === newline) return at;
  return near === chunk.length ? -1 : chunk.indexOf(newline, near);
}

type ReplyState = (typeof ReplyState)[keyof typeof ReplyState];
const ReplyState = { type: 0, line: 1, number: 2, string: 3 } as const;

const asterisk = 0x2a;
const dollar = 0x24;
const newline = 0x0a;
const carriageReturn = 0x0d;
const zero = 0x30;
const nine = 0x39;
const minus = 0x2d;
const percent = 0x25;
const bar = 0x7c;

/**
 * How a value is written, by the character of its type: https://redis.io/docs/latest/develop/reference/protocol-spec/.
 * Streamed strings and aggregates (`$?`, `*?`) are in the specification, but no server sends them.
 */
const formatOf: readonly ("line" | "string" | "aggregate" | undefined)[] = (() => {
  const formats: ("line" | "string" | "aggregate" | undefined)[] = new Array(256).fill(undefined);
  for (const type of "+-:_#,(") formats[type.charCodeAt(0)] = "line";
  for (const type of "$!=") formats[type.charCodeAt(0)] = "string";
  for (const type of "*~>%|") formats[type.charCodeAt(0)] = "aggregate";
  return formats;
})();
