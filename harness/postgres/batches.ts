import { PendingAnswers } from "./pending-answers.ts";
import {
  asksForEncryption,
  CLIENT,
  Framer,
  isFatal,
  OPENING,
  type PreparedStatement,
  readBoundName,
  readParse,
  readTexts,
  readType,
  SERVER,
} from "./protocol.ts";

/**
 * The messages that a client sends before it waits for a reply. A batch ends with Query, FunctionCall, Sync, Flush,
 * Terminate, or the end of a COPY.
 */
export interface Batch {
  messages: Buffer[];
  /** The type byte of the batch's last message. */
  type: string;
  /** The last statement that the batch executes, and the Bind message with its parameters. */
  sql?: string | undefined;
  bind?: Buffer | undefined;
  /** The type OIDs that the client declared for the bound parameters. */
  parameterTypes?: readonly number[] | undefined;
  /**
   * How many rows the statement wrote, once its reply has arrived. With pipelining, this may be the count of an earlier
   * statement.
   */
  rowCount?: number | undefined;
}

/** One statement that a batch executes, with its Bind message if it has parameters. */
export interface Execution {
  sql: string;
  bind: Buffer | undefined;
}

const { Bind, CopyDone, CopyFail, Execute, Flush, FunctionCall, Parse, Password, Query, Sync, Terminate } = CLIENT;
const LAST_OF_A_BATCH = new Set([OPENING, Password, Query, FunctionCall, Sync, Flush, CopyDone, CopyFail, Terminate]);

/** Groups a client's byte stream into batches of protocol messages. */
export class Batcher {
  private readonly framer = new Framer("client");
  private readonly prepared = new Map<string, PreparedStatement>();
  private batch: Batch = { messages: [], type: "" };
  private bound: PreparedStatement | undefined;
  private readonly onExecution: ((execution: Execution) => void) | undefined;

  /** The total size of the complete messages that are buffered until their batch ends. */
  waitingBytes = 0;

  constructor(onExecution?: (execution: Execution) => void) {
    this.onExecution = onExecution;
  }

  get isEmpty(): boolean {
    return this.waitingBytes === 0 && !this.framer.isMidMessage;
  }

  /** Removes and returns the buffered messages, so that a long COPY or pipeline need not fit into memory. */
  takeWaiting(): Buffer[] {
    this.waitingBytes = 0;
    return this.batch.messages.splice(0);
  }

  push(chunk: Buffer): Batch[] {
    const batches: Batch[] = [];
    this.scan(chunk, (batch) => batches.push(batch));
    return batches;
  }

  scan(chunk: Buffer, onBatch: (batch: Batch) => void): void {
    for (const message of this.framer.push(chunk)) {
      const { batch } = this;
      const type = readType(message);
      batch.messages.push(message);
      this.waitingBytes += message.length;
      batch.type = type;
      if (type === Parse) this.prepared.set(...readParse(message));
      if (type === Bind) [this.bound, batch.bind] = [this.prepared.get(readBoundName(message)), message];
      if (type === Execute) [batch.sql, batch.parameterTypes] = [this.bound?.sql, this.bound?.parameterTypes];
      if (type === Query) batch.sql = readTexts(message)[0];
      if (batch.sql && (type === Execute || type === Query)) this.onExecution?.({ sql: batch.sql, bind: batch.bind });
      if (!LAST_OF_A_BATCH.has(type)) continue;
      this.batch = { messages: [], type: "" };
      this.waitingBytes = 0;
      onBatch(batch);
    }
  }
}

/** The number of leading bytes that suffice to read a message's type and an error's severity. */
export const HEAD_BYTES = 256;

/**
 * Receives a batch's complete reply.
 * @param end the reply's end offset in the current chunk, or 0 if no chunk is being read
 */
type Answered = (reply: Buffer[], end: number) => void;

/** Splits a server's byte stream into one reply for each batch of client messages. */
export class ReplySplitter {
  private readonly framer: Framer;
  private readonly answers = new PendingAnswers();
  private readonly open: { messages: readonly Buffer[]; answered: Answered }[] = [];
  private readonly unasked: (message: Buffer) => void;
  private readonly keepsReplies: boolean;
  private readonly onMessage: (message: Buffer) => void;
  private readonly reply: Buffer[] = [];
  private isWaiting = false;

  /**
   * @param unasked receives messages that answer no batch: notifications, and the error with which the server ends an
   * idle connection
   * @param options.keepsReplies if false, only the reply to the login is buffered, so that other replies may have any
   * size
   * @param options.onMessage receives each message of a reply. If replies are not buffered, it may be truncated after
   * `headBytes`
   */
  constructor(
    unasked: (message: Buffer) => void,
    { keepsReplies = true, headBytes = HEAD_BYTES, onMessage = (_: Buffer): void => {} } = {},
  ) {
    this.onMessage = onMessage;
    this.unasked = unasked;
    this.keepsReplies = keepsReplies;
    this.framer = new Framer("server", keepsReplies ? undefined : headBytes);
  }

  expect({ messages }: Pick<Batch, "messages">, answered: Answered): void {
    this.open.push({ messages, answered });
    this.watchNext(0);
  }

  push(bytes: Buffer): void {
    const from = this.awaitsOneByte() ? 1 : 0;
    if (from > 0) {
      this.reply.push(bytes.subarray(0, from));
      this.finish(from);
    }
    this.framer.scan(bytes.subarray(from), (message, end) => {
      const isLast = this.answers.take(message);
      if (!this.isWaiting || readType(message) === SERVER.Notification) return this.unasked(message);
      this.onMessage(message);
      if (this.keepsReplies || readType(this.open[0]!.messages[0]!) === OPENING) this.reply.push(message);
      if (isLast || isFatal(message)) this.finish(from + end);
    });
  }

  private awaitsOneByte(): boolean {
    const first = this.open[0]?.messages[0];
    return first !== undefined && asksForEncryption(first);
  }

  private finish(end: number): void {
    this.isWaiting = false;
    this.open.shift()!.answered(this.reply.splice(0), end);
    this.watchNext(end);
  }

  private watchNext(end: number): void {
    while (!this.isWaiting && this.open.length > 0) {
      this.isWaiting = this.awaitsOneByte() || this.answers.expect(this.open[0]!.messages);
      if (!this.isWaiting) this.open.shift()!.answered([], end);
    }
  }
}
