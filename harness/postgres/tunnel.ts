// Tunnels PostgreSQL traffic through the fault proxy, which understands only RESP. Each batch of client messages is
// wrapped in one RESP command, and the server's response in one RESP reply. A large batch or response is split into
// pieces. Faults match only the last piece, so they hit its end.

import type { ByteConnection, ConnectionAcceptor } from "../core/wire.ts";
import { requestArguments } from "../faults/proxy/resp/command.ts";
import { ReplyFramer, RequestFramer } from "../faults/proxy/resp/framers.ts";
import { encodeRequest } from "../redis/encode-request.ts";
import { Batcher, HEAD_BYTES, ReplySplitter } from "./batches.ts";
import { Framer } from "./protocol.ts";
import { classifyStatement } from "./statement-log.ts";

/** The RESP command name for tunnelled PostgreSQL messages that carry no SQL statement, such as the login. */
const NO_STATEMENT = "PROTOCOL";
const PIECE_BYTES = 32 * 1024;
const NO_BYTES: Buffer = Buffer.alloc(0);

/**
 * Wraps a PostgreSQL client's messages in RESP commands for the fault proxy, and unwraps the replies. Each command has
 * the statement's verb and table, by which faults select it, followed by the process name and the original bytes.
 * @param process the name of the client's process
 */
export function enterTunnel(client: ByteConnection, process: string, dialProxy: ConnectionAcceptor): ByteConnection {
  const batcher = new Batcher();
  const replies = new ReplyFramer(({ bytes }) => {
    const carried = bytes.subarray(bytes.indexOf("\n", bytes.indexOf("$")) + 1, -2);
    if (carried.length > 0) client.receive(carried);
  });
  replies.keepsWholeFrames = true;
  const proxy = dialProxy(withReceiver(client, (bytes) => replies.scan(bytes)));
  const send = (messages: readonly Buffer[], sql?: string) => {
    const bytes = Buffer.concat(messages);
    for (let from = 0; from < bytes.length; from += PIECE_BYTES) {
      const to = from + PIECE_BYTES;
      const words = sql && to >= bytes.length ? classifyStatement(sql).split(" ") : [NO_STATEMENT];
      proxy.receive(encodeRequest([...words, `${process} ${bytes.toString("base64", from, to)}`]));
    }
  };
  return withReceiver(proxy, (bytes) => {
    for (const { sql, messages } of batcher.push(bytes)) send(messages, sql);
    if (batcher.waitingBytes >= PIECE_BYTES) send(batcher.takeWaiting());
  });
}

/**
 * Unwraps the fault proxy's RESP commands for PostgreSQL, and wraps the replies. Nothing is buffered: an incomplete
 * reply is sent as a RESP push, which the proxy does not count as a reply.
 */
export function leaveTunnel(
  proxy: ByteConnection,
  accept: (client: ByteConnection, process: string) => ByteConnection,
): ByteConnection {
  const framer = new Framer("client", HEAD_BYTES);
  const replies = new ReplySplitter(() => {}, { keepsReplies: false });
  let chunk = NO_BYTES;
  let sentBytes = 0;
  const sendUpTo = (end: number, type: "*" | ">") => {
    const carried = chunk.subarray(sentBytes, end);
    sentBytes += carried.length;
    proxy.receive(Buffer.concat([Buffer.from(`${type}1\r\n$${carried.length}\r\n`), carried, Buffer.from("\r\n")]));
  };
  const client = withReceiver(proxy, (bytes) => {
    chunk = bytes;
    sentBytes = 0;
    replies.push(bytes);
    if (sentBytes < bytes.length) sendUpTo(bytes.length, ">");
  });
  let server: ByteConnection | undefined;
  const requests = new RequestFramer((frame) => {
    const [process = "", carried = ""] = String(requestArguments(frame.bytes).at(-1)).split(" ");
    const bytes = Buffer.from(carried, "base64");
    replies.expect({ messages: framer.push(bytes) }, (_, end) => sendUpTo(end, "*"));
    server ??= accept(client, process);
    server.receive(bytes);
  });
  requests.keepsWholeFrames = true;
  return {
    receive: (bytes) => requests.scan(bytes),
    whenRead: (callback) => (server?.whenRead ? server.whenRead(callback) : callback()),
    finished: () => (server ?? proxy).finished(),
    lost: () => server?.lost(),
  };
}

export const withReceiver = (wire: ByteConnection, receive: ByteConnection["receive"]): ByteConnection => ({
  receive,
  whenRead: wire.whenRead?.bind(wire),
  finished: () => wire.finished(),
  lost: () => wire.lost(),
});
