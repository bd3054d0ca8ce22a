// Pauses an autocommit statement between its writes and its commit. The client gets the same reply as without the
// pause.
//
// In the extended protocol, the Sync message commits, so only that is delayed. A simple Query is wrapped in a hidden
// BEGIN and COMMIT.
import type { Batch } from "./batches.ts";
import { CLIENT, encode, Framer, isReady, readField, readType, SERVER } from "./protocol.ts";
import { COMMENT, QUOTED_NAME, STRING } from "./sql-text.ts";

/** Whether the relay can pause an autocommit statement before it commits. */
export type Autocommit = "pausable" | "unpausable";

const NOT_CODE = new RegExp(`${COMMENT}|${QUOTED_NAME}|${STRING}`, "g");
const COMMITS_OR_COPIES = /(^|;)\s*(commit|end|rollback|abort|prepare\s+transaction|copy)\b/i;
const BEGINS = /(^|;)\s*(begin|start\s+transaction)\b/i;
/**
 * How many characters of a statement are scanned for transaction keywords. Megabytes of SQL would overflow the regex
 * engine's stack.
 */
const MAX_READ_TEXT = 100_000;
/**
 * The SQLSTATE codes of statements that cannot run inside a transaction, such as VACUUM or a procedure that commits.
 */
const NEEDS_NO_TRANSACTION = ["2D000", "25001"];
const READY_BYTES = 6;

/** Tracks whether a connection is inside a transaction. For speed, it reads only the end of each packet. */
export class TransactionStatus {
  /** The status byte of the last ReadyForQuery message. Undefined while a reply is pending. */
  private status: string | undefined;
  private hasPipelined = false;

  sent({ sql, type }: Batch): void {
    this.hasPipelined ||= this.status === undefined && sql !== undefined && type === CLIENT.Query;
    this.status = undefined;
  }

  received(bytes: Buffer): void {
    const at = bytes.length - READY_BYTES;
    if (at >= 0 && bytes[at] === 0x5a && bytes.readInt32BE(at + 1) === READY_BYTES - 1)
      this.status = String.fromCharCode(bytes[at + 5]!);
  }

  /** Whether the connection may be outside a transaction when its next batch is sent. */
  get mayBeIdle(): boolean {
    return this.status === undefined || this.status === "I";
  }

  /** True if no earlier request is pending, so that the next reply belongs to the next batch. */
  get isInStep(): boolean {
    return this.status !== undefined && !this.hasPipelined;
  }
}

/**
 * Returns whether a batch of messages that was sent outside a transaction can be paused before it commits. Returns
 * undefined if the batch commits nothing.
 */
export function findAutocommit({ sql, type }: Batch, isInStep: boolean): Autocommit | undefined {
  if (sql === undefined) return undefined;
  const code = sql.slice(0, MAX_READ_TEXT).replace(NOT_CODE, " ");
  if (COMMITS_OR_COPIES.test(code)) return "unpausable";
  if (BEGINS.test(code)) return undefined;
  return type === CLIENT.Sync || (type === CLIENT.Query && isInStep) ? "pausable" : "unpausable";
}

export interface HeldCommitEnds {
  toServer(bytes: Buffer): void;
  /** Called once, when the statement has done its writes. */
  onWritten(): void;
  /** Called once, with the reply for the client. Afterwards, the connection is relayed normally again. */
  onEnd(reply: Buffer): void;
}

export class HeldCommit {
  private readonly ends: HeldCommitEnds;
  private readonly framer = new Framer("server");
  /**
   * The server's replies, one per request. A paused simple Query has three: to the hidden BEGIN, the statement and the
   * hidden COMMIT.
   */
  private readonly replies: Buffer[][] = [[]];
  private batch: Batch | undefined;
  private isReleased = false;

  constructor(ends: HeldCommitEnds) {
    this.ends = ends;
  }

  send(batch: Batch): void {
    const { messages, type } = batch;
    this.batch = batch;
    this.ends.toServer(
      Buffer.concat(
        type === CLIENT.Query
          ? [encode(CLIENT.Query, "BEGIN"), ...messages]
          : [...messages.slice(0, -1), encode(CLIENT.Flush)],
      ),
    );
    if (this.isReleased && type !== CLIENT.Query) this.commit();
  }

  received(bytes: Buffer): void {
    const { replies } = this;
    if (this.batch!.type !== CLIENT.Query) {
      if (replies[0]!.push(bytes) === 1) this.ends.onWritten();
      return;
    }
    for (const message of this.framer.push(bytes)) {
      replies.at(-1)!.push(message);
      if (!isReady(message)) continue;
      replies.push([]);
      if (replies.length === 3 && this.isReleased) this.commit();
      if (replies.length === 3) this.ends.onWritten();
    }
    if (replies.length === 4) this.endQuery();
  }

  release(): void {
    if (this.isReleased) return;
    this.isReleased = true;
    if (this.batch && (this.batch.type !== CLIENT.Query || this.replies.length === 3)) this.commit();
  }

  private commit(): void {
    const { batch, ends, replies } = this;
    if (batch!.type === CLIENT.Query) return void ends.toServer(encode(CLIENT.Query, "COMMIT"));
    ends.toServer(batch!.messages.at(-1)!);
    ends.onEnd(Buffer.concat(replies[0]!));
  }

  private endQuery(): void {
    const [, statement = [], commit = [], later = []] = this.replies;
    const isOfType = (type: string) => (message: Buffer) => readType(message) === type;
    const [isError, isTag] = [isOfType(SERVER.ErrorResponse), isOfType(SERVER.CommandComplete)];
    const error = statement.find(isError);
    if (error && NEEDS_NO_TRANSACTION.includes(readField(error, "C"))) {
      this.ends.toServer(Buffer.concat(this.batch!.messages));
      return void this.ends.onEnd(Buffer.concat(later));
    }
    // PostgreSQL commits a simple Query before sending its last command tag. If the commit fails, its error therefore
    // replaces that tag.
    const lostTag = commit.some(isError) ? statement.findLast(isTag) : undefined;
    const own = statement.filter((message) => message !== lostTag && !isReady(message));
    this.ends.onEnd(Buffer.concat([...own, ...commit.filter((message) => !isTag(message)), ...later]));
  }
}
