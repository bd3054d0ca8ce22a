// Matches PostgreSQL's replies to a client's messages: https://www.postgresql.org/docs/current/protocol-flow.html
import { asksForPassword, CLIENT, OPENING, readType, SERVER } from "./protocol.ts";

const { Bind, Close, CopyDone, CopyFail, Describe, Execute, Flush, FunctionCall, Parse, Password, Query, Sync } =
  CLIENT;
const { CommandComplete, CopyInResponse, ErrorResponse, ReadyForQuery } = SERVER;

/** For each type of client message, the server messages that can end its reply. Other client messages get no reply. */
const ANSWER_ENDS: Readonly<Record<string, readonly string[]>> = {
  [OPENING]: [ReadyForQuery],
  [Password]: [ReadyForQuery],
  [Query]: [ReadyForQuery, CopyInResponse],
  [FunctionCall]: [ReadyForQuery],
  [Sync]: [ReadyForQuery],
  [Parse]: [SERVER.ParseComplete, ErrorResponse],
  [Bind]: [SERVER.BindComplete, ErrorResponse],
  [Close]: [SERVER.CloseComplete, ErrorResponse],
  [Describe]: [SERVER.RowDescription, SERVER.NoData, ErrorResponse],
  [Execute]: [CommandComplete, SERVER.EmptyQueryResponse, SERVER.PortalSuspended, CopyInResponse, ErrorResponse],
};

/** Called with each message of a reply. Returns true for the last one. */
export type EndOfReplyTest = (message: Buffer) => boolean;

/** Tracks which client messages on one connection the server has not answered yet. */
export class PendingAnswers {
  private readonly pending: string[] = [];
  /** True while the server discards messages until the next Sync, as it does after an error. */
  private skips = false;
  /** The type of the client message that started the current COPY FROM STDIN, if one is in progress. */
  private copyBegunBy: string | undefined;

  /** Records messages as sent to the server. Returns false if they cause no reply for which the client could wait. */
  expect(messages: readonly Buffer[]): boolean {
    const types = messages.map(readType);
    for (const type of types) this.pending.push(type);
    this.dropUnanswered();
    const last = types.at(-1) ?? "";
    const flushes = last === Flush || last === Sync || this.findEnds(last).includes(ReadyForQuery);
    return flushes && this.pending.length > 0;
  }

  /** Records a server message. Returns true if no reply is pending after it. */
  readonly take: EndOfReplyTest = (message) => {
    const type = readType(message);
    const ends = (sent: string) => this.findEnds(sent).includes(type);
    const [first = ""] = this.pending;
    if (type === ReadyForQuery) {
      this.pending.splice(0, this.pending.findIndex(ends) + 1);
      this.skips = false;
      this.copyBegunBy = undefined;
    } else if (ends(first) || asksForPassword(message) || (type === ErrorResponse && this.copyBegunBy === Execute)) {
      this.pending.shift();
      this.skips = type === ErrorResponse;
      this.copyBegunBy = type === CopyInResponse ? (this.copyBegunBy ?? first) : undefined;
    }
    this.dropUnanswered();
    return this.pending.length === 0;
  };

  private findEnds(sent: string): readonly string[] {
    if (this.skips && sent !== Sync) return [];
    // After CopyDone or CopyFail, the server finishes its reply to the message that started the COPY.
    const answered = sent === CopyDone || sent === CopyFail ? this.copyBegunBy : sent;
    return ANSWER_ENDS[answered ?? ""] ?? [];
  }

  private dropUnanswered(): void {
    // A server that reads the rows of a COPY ignores a Sync.
    const isAnswered = (sent: string) => this.findEnds(sent).length > 0 && !(this.copyBegunBy && sent === Sync);
    const index = this.pending.findIndex(isAnswered);
    if (index !== 0) this.pending.splice(0, index < 0 ? this.pending.length : index);
  }
}
