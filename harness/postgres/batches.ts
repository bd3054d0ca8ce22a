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

/** What a client sends before it waits: all up to a Query, FunctionCall, Sync, Flush, the end of a COPY, or Terminate. */
export interface Batch {
  messages: Buffer[];
  /** The letter of its last message. */
  type: string;
  /** The last statement that it carries out, and the Bind with its values. */
  sql?: string | undefined;
  bind?: Buffer | undefined;
  /** The types that the client declared for these values. */
  parameterTypes?: readonly number[] | undefined;
  /** How many rows the statement wrote, once its reply has arrived. With pipelining, this may be the count of an earlier statement. */
  rowCount?: number | undefined;
}

/** One of the statements that a batch carries out. */
export interface Execution {
  sql: string;
  bind: Buffer | undefined;
}

const { Bind, CopyDone, CopyFail, Execute, Flush, FunctionCall, Parse, Password, Query, Sync, Terminate } = CLIENT;
const LAST_OF_A_BATCH = new Set([OPENING, Password, Query, FunctionCall, Sync, Flush, CopyDone, CopyFail, Terminate]);

/** Cuts the bytes of a client into batches. */
export class Batcher {
  private readonly framer = new Framer("client");
  private readonly prepared = new Map<string, PreparedStatement>();
  private batch: Batch = { messages: [], type: "" };
  private bound: PreparedStatement | undefined;
  private readonly onExecution: ((execution: Execution) => void) | undefined;

  /** The size of the whole messages that wait for the end of their batch. */
  waitingBytes = 0;

  constructor(onExecution?: (execution: Execution) => void) {
    this.onExecution = onExecution;
  }

  get isEmpty(): boolean {
    return this.waitingBytes === 0 && !this.framer.isMidMessage;
  }

  /** Gives up the messages that wait, so that a long COPY or pipeline need not fit into memory. */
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

/** Enough of a message to tell its kind, and the severity of an error. */
export const HEAD_BYTES = 256;

/** @param end where the reply ends in the bytes that are being pushed. 0: none are */
type Answered = (reply: Buffer[], end: number) => void;

/** Cuts the bytes of a server into the replies to the batches that it got. */
export class ReplyCutter {
  private readonly framer: Framer;
  private readonly answers = new PendingAnswers();
  private readonly open: { messages: readonly Buffer[]; answered: Answered }[] = [];
  private readonly unasked: (message: Buffer) => void;
  private readonly keepsReplies: boolean;
  private readonly onMessage: (message: Buffer) => void;
  private readonly reply: Buffer[] = [];
  private isWaiting = false;

  /**
   * @param unasked gets notifications, and the error with which the server ends an idle connection
   * @param options.keepsReplies false: only the reply to the login is kept, so that others may have any size
   * @param options.onMessage gets each message of a reply. If replies are not kept, it may be cut after `headBytes`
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
