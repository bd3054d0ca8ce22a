// The fault proxy understands only RESP. So for `sim.inject`, each batch passes it as one command, and its reply as one reply.

import type { Accept, Wire } from "../core/wire.ts";
import { encodeRequest, requestArguments } from "../faults/proxy/resp/command.ts";
import { ReplyFramer, RequestFramer } from "../faults/proxy/resp/framers.ts";
import { Batcher, ReplyCutter } from "./batches.ts";
import { classifyStatement } from "./statement-log.ts";

/** The name of a command that carries no statement, such as the login. */
const NO_STATEMENT = "PROTOCOL";

/**
 * The client's side. A command has the verb and the table of its statement, by which faults select it, and last the process and the bytes.
 * @param process the name of the client's process
 */
export function enterTunnel(client: Wire, process: string, dialProxy: Accept): Wire {
  const batcher = new Batcher();
  const replies = new ReplyFramer(({ bytes }) => {
    const carried = bytes.subarray(bytes.indexOf("\n", bytes.indexOf("$")) + 1, -2);
    if (carried.length > 0) client.receive(carried);
  });
  const proxy = dialProxy(withReceiver(client, (bytes) => replies.scan(bytes)));
  return withReceiver(proxy, (bytes) => {
    for (const { sql, messages } of batcher.push(bytes)) {
      const words = sql ? classifyStatement(sql).split(" ") : [NO_STATEMENT];
      proxy.receive(encodeRequest([...words, `${process} ${Buffer.concat(messages).toString("base64")}`]));
    }
  });
}

/** The server's side. What the server sends unasked travels as a push, which the proxy takes for no reply. */
export function leaveTunnel(proxy: Wire, accept: (client: Wire, process: string) => Wire): Wire {
  const send = (type: "*" | ">", carried: Buffer) =>
    proxy.receive(Buffer.concat([Buffer.from(`${type}1\r\n$${carried.length}\r\n`), carried, Buffer.from("\r\n")]));
  const batcher = new Batcher();
  const replies = new ReplyCutter((message) => send(">", message));
  let server: Wire | undefined;
  const requests = new RequestFramer((frame) => {
    const [process = "", carried = ""] = String(requestArguments(frame.bytes).at(-1)).split(" ");
    const bytes = Buffer.from(carried, "base64");
    for (const batch of batcher.push(bytes)) replies.expect(batch, (reply) => send("*", Buffer.concat(reply)));
    server ??= accept(
      withReceiver(proxy, (answer) => replies.push(answer)),
      process,
    );
    server.receive(bytes);
  });
  return {
    receive: (bytes) => requests.scan(bytes),
    finished: () => (server ?? proxy).finished(),
    lost: () => server?.lost(),
  };
}

const withReceiver = (wire: Wire, receive: Wire["receive"]): Wire => ({
  receive,
  finished: () => wire.finished(),
  lost: () => wire.lost(),
});
