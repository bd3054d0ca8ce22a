// Joins real sockets with the wires on which stand-ins and tunnels are written.
import type { Socket } from "node:net";
import type { Wire } from "../scene/stage.ts";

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
