// Stand-ins and tunnels are written on wires, so that they work on simulated connections and on real sockets.
import type { Socket } from "node:net";

/** One end of a connection. The other end calls these functions. */
export interface Wire {
  receive(bytes: Buffer): void;
  /** Calls back when this end has read all that it has received. Absent: it reads at once. */
  whenRead?: ((callback: () => void) => void) | undefined;
  finished(): void;
  lost(): void;
}

/** Accepts a connection, and returns its own end. */
export type Accept = (client: Wire) => Wire;

export const wireOf = (socket: Socket): Wire => ({
  receive: (bytes) => void socket.write(bytes),
  finished: () => void socket.end(),
  // A reset would discard what the other end has not read yet.
  lost: () => socket.destroySoon(),
});

export function pipe(socket: Socket, to: Wire): void {
  socket.on("data", (bytes) => to.receive(bytes));
  socket.on("end", () => to.finished());
  socket.on("error", () => to.lost());
}
