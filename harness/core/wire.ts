// `ByteConnection` abstracts a byte stream, so that stubs and tunnels work on both simulated connections and real
// sockets.
import type { Socket } from "node:net";

/** One end of a connection. The other end calls these functions. */
export interface ByteConnection {
  receive(bytes: Buffer): void;
  /**
   * Backpressure hook: calls back once all received bytes have been consumed. Absent if bytes are consumed immediately.
   */
  whenRead?: ((callback: () => void) => void) | undefined;
  /** The other end sends nothing more: a FIN has arrived. */
  finished(): void;
  /** The other end is gone: a RST has arrived. */
  lost(): void;
}

/** Accepts a client's connection, and returns the server's end. */
export type ConnectionAcceptor = (client: ByteConnection) => ByteConnection;

export const wrapSocketAsByteConnection = (socket: Socket): ByteConnection => ({
  receive: (bytes) => void socket.write(bytes),
  whenRead: (callback) => whenDrained(socket, callback),
  finished: () => void socket.end(),
  // Close gracefully, because a TCP reset would discard data that the peer has not read yet.
  lost: () => socket.destroySoon(),
});

export function whenDrained(socket: Socket | undefined, callback: () => void): void {
  const done = () => {
    socket?.off("drain", done).off("close", done);
    callback();
  };
  if (socket?.writableNeedDrain) socket.on("drain", done).on("close", done);
  else callback();
}

/** The number of bytes to forward before pausing the socket until the receiver catches up. */
const READ_AHEAD_BYTES = 256 * 1024;

/** Forwards a socket's bytes to a wire, with backpressure. */
export function forwardWithBackpressure(socket: Socket, to: ByteConnection): void {
  let unreadBytes = 0;
  socket.on("data", (bytes: Buffer) => {
    to.receive(bytes);
    unreadBytes += bytes.length;
    if (unreadBytes < READ_AHEAD_BYTES || !to.whenRead) return;
    unreadBytes = 0;
    socket.pause();
    to.whenRead(() => socket.resume());
  });
}

export function pipe(socket: Socket, to: ByteConnection): void {
  forwardWithBackpressure(socket, to);
  socket.on("end", () => to.finished());
  socket.on("error", () => to.lost());
}
