import { Socket } from "node:net";
import { interceptConnect } from "../../core/own-servers/intercept-connect.ts";

/**
 * From now on, each new connection of this process sends what it is given in one turn of the event loop in one write. This happens
 * below the client library, so every lock gets it. Returns the function that ends it for later connections.
 */
export function batchWrites(): () => void {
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
      // The batch leaves after all callbacks of this turn's replies have sent their commands.
      process.nextTick(uncork);
    }
    return Reflect.apply(write, this, args);
  };

  // Node encodes and passes on each piece of a batch by itself. One text is cheaper.
  socket._writev = function (this: Socket, pieces, done) {
    if (pieces.every(({ encoding }) => encoding === "utf8"))
      this._write(pieces.map(({ chunk }) => chunk).join(""), "utf8", done);
    else Socket.prototype._writev?.call(this, pieces, done);
  };
}
