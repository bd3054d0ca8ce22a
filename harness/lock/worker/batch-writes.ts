import { Socket } from "node:net";
import { interceptConnect } from "../../core/intercept-connect.ts";

/**
 * Makes each new connection combine its writes from one event loop turn into a single write. This works below the
 * client library, so it applies to every lock. Returns the function that turns it off for later connections.
 */
export function batchSocketWrites(): () => void {
  return interceptConnect(Socket.prototype, (socket) => ({ afterConnectCall: () => batchWritesOf(socket) }));
}

function batchWritesOf(socket: Socket): void {
  const { write } = Socket.prototype;
  let isCorked = false;

  function uncork(): void {
    isCorked = false;
    socket.uncork();
  }

  socket.write = function (this: Socket, ...args: unknown[]) {
    if (!isCorked) {
      isCorked = true;
      this.cork();
      // Flush the batch once all reply callbacks in this turn have sent their commands.
      process.nextTick(uncork);
    }
    return Reflect.apply(write, this, args);
  };

  // Node encodes and writes each chunk of a batch separately. One joined string is cheaper.
  socket._writev = function (this: Socket, pieces, done) {
    if (pieces.every(({ encoding }) => encoding === "utf8"))
      this._write(pieces.map(({ chunk }) => chunk).join(""), "utf8", done);
    else Socket.prototype._writev?.call(this, pieces, done);
  };
}
