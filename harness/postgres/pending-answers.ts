// Which messages a server answers, and by what: https://www.postgresql.org/docs/current/protocol-flow.html
import { asksForPassword, CLIENT, OPENING, readType, SERVER } from "./protocol.ts";

const { Bind, Close, CopyDone, CopyFail, Describe, Execute, Flush, FunctionCall, Parse, Password, Query, Sync } =
  CLIENT;
const { CommandComplete, CopyInResponse, ErrorResponse, ReadyForQuery } = SERVER;

/** The messages that can end the answer to each message of a client. The others get no answer. */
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

/** Called about each message of a reply in turn. */
export type IsLast = (message: Buffer) => boolean;

/** Follows one connection, and knows which messages of the client the server has still to answer. */
export class PendingAnswers {
  private readonly pending: string[] = [];
  /** True if after an error, the server passes over all until Sync. */
  private skips = false;
  /** The message that began the COPY whose rows the server is reading. */
  private copyBegunBy: string | undefined;

  /** The server gets these messages now. Returns false if it sends nothing that the client could wait for. */
  expect(messages: readonly Buffer[]): boolean {
    const types = messages.map(readType);
    for (const type of types) this.pending.push(type);
    this.dropUnanswered();
    const last = types.at(-1) ?? "";
    const flushes = last === Flush || last === Sync || this.findEnds(last).includes(ReadyForQuery);
    return flushes && this.pending.length > 0;
  }

  /** Takes note of a message of the server. Returns true if no answer is pending after it. */
  readonly take: IsLast = (message) => {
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
    // The end of the rows gets the rest of the answer to the COPY.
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
