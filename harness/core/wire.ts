// Stand-ins and tunnels are written on wires, so that they work on simulated connections and on real sockets.
import type { Socket } from "node:net";

/** One end of a connection. The other end calls these functions. */
export interface Wire {
  receive(bytes: Buffer): void;
  /** Calls back when this end has read all that it has received. Absent: it reads at once. */
  whenRead?: ((callback: () => void) => void) | undefined;
  /** The other end sends nothing more: a FIN has arrived. */
  finished(): void;
  /** The other end is gone: a RST has arrived. */
  lost(): void;
}

/** Accepts a connection, and returns its own end. */
export type Accept = (client: Wire) => Wire;

export const wireOf = (socket: Socket): Wire => ({
  receive: (bytes) => void socket.write(bytes),
  whenRead: (callback) => whenDrained(socket, callback),
  finished: () => void socket.end(),
  // A reset would discard what the other end has not read yet.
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

/** A socket is read at most this far ahead of the wire that gets its bytes. */
const READ_AHEAD_BYTES = 256 * 1024;

/** Passes the bytes of a socket on, no faster than they are read. */
export function passBytes(socket: Socket, to: Wire): void {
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

export function pipe(socket: Socket, to: Wire): void {
  passBytes(socket, to);
  socket.on("end", () => to.finished());
  socket.on("error", () => to.lost());
}
