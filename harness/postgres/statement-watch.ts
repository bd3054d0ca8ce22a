// Observes a connection's SQL statements and their results, while forwarding all bytes unchanged.
import { isUtf8 } from "node:buffer";
import { tryOr } from "../core/try-or.ts";
import type { ByteConnection, ConnectionAcceptor } from "../core/wire.ts";
import { Batcher, type Execution, ReplySplitter } from "./batches.ts";
import { isReady, type Row, readBoundValues, readTexts, readType, readValues, SERVER } from "./protocol.ts";
import { withReceiver } from "./tunnel.ts";

/** The statements of one client request, and the server's reply to them. */
export interface AnsweredBatch {
  statements: { sql: string; values: Row }[];
  /** The first rows of the reply. */
  rows: Row[];
  /** The reply's last command tags, such as `UPDATE 1`. */
  tags: string[];
  hasFailed: boolean;
  /** True if a transaction is still open after the reply. */
  isInTransaction: boolean;
}

/** A pipeline and a result may have any size, so only this many of their statements, rows and tags are kept. */
const MAX_KEPT = 50;
const KEPT_ROW_BYTES = 16 * 1024;
const KEPT_VALUE_BYTES = 2 * 1024;
const MAX_WAITING_BYTES = 32 * 1024;

/**
 * Wraps a connection to report each answered batch.
 * @param onAnswer called before the client receives the end of the reply
 */
export function watchStatements(
  client: ByteConnection,
  accept: ConnectionAcceptor,
  onAnswer: (batch: AnsweredBatch) => void,
): ByteConnection {
  const executions: AnsweredBatch["statements"] = [];
  let reply: Omit<AnsweredBatch, "statements"> = { rows: [], tags: [], hasFailed: false, isInTransaction: false };

  function noteExecution({ sql, bind }: Execution): void {
    if (executions.length < MAX_KEPT) executions.push({ sql, values: bind ? readParameters(bind) : [] });
  }

  function noteMessage(message: Buffer): void {
    const type = readType(message);
    if (type === SERVER.DataRow && reply.rows.length < MAX_KEPT) reply.rows.push(readValues(message, 5, guessText));
    if (type === SERVER.CommandComplete) reply.tags = [...reply.tags.slice(-MAX_KEPT), readTexts(message)[0]!];
    if (type === SERVER.ErrorResponse) reply.hasFailed = true;
    if (isReady(message)) reply.isInTransaction = message.toString("latin1", 5) !== "I";
  }

  const batcher = new Batcher(noteExecution);
  const replies = new ReplySplitter(() => {}, {
    keepsReplies: false,
    headBytes: KEPT_ROW_BYTES,
    onMessage: noteMessage,
  });
  const server = accept(
    withReceiver(client, (bytes) => {
      replies.push(bytes);
      client.receive(bytes);
    }),
  );
  return withReceiver(server, (bytes) => {
    batcher.scan(bytes, (batch) => {
      const statements = executions.splice(0);
      replies.expect(batch, () => {
        if (statements.length > 0) onAnswer({ ...reply, statements });
        reply = { ...reply, rows: [], tags: [], hasFailed: false };
      });
    });
    if (batcher.waitingBytes >= MAX_WAITING_BYTES) replies.expect({ messages: batcher.takeWaiting() }, () => {});
    server.receive(bytes);
  });
}

function readParameters(bind: Buffer): Row {
  // Ignore a malformed Bind message, which the server will reject.
  return tryOr(() => readBoundValues(bind, guessText), []);
}

/** PostgreSQL's epoch, from which it counts timestamps in microseconds. */
const EPOCH_MS = Date.UTC(2000, 0, 1);
const YEAR_MS = 365 * 86_400_000;

/**
 * Guesses the text of a binary parameter, whose type is often not sent. Recognizes integers, timestamps, intervals and
 * UUIDs by their shape.
 */
function guessText(bytes: Buffer): string {
  const text = bytes.toString("utf8", 0, KEPT_VALUE_BYTES);
  if (bytes.length > 16 || (isUtf8(bytes) && !bytes.includes(0))) return text;
  if (bytes.length === 2 || bytes.length === 4) return String(bytes.readIntBE(0, bytes.length));
  if (bytes.length !== 8 && bytes.length !== 16) return text;
  const number = bytes.readBigInt64BE();
  if (bytes.length === 8) {
    const timeMs = EPOCH_MS + Number(number) / 1000;
    return Math.abs(timeMs - Date.now()) < YEAR_MS ? new Date(timeMs).toISOString() : String(number);
  }
  if (bytes.readBigInt64BE(8) === 0n) return `${Number(number) / 1e6} seconds`;
  return bytes.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
