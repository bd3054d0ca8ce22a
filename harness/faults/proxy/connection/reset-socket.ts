import type { Socket } from "node:net";

/** Aborts a connection with a TCP RST. Node cannot do that for Unix sockets or TLS, so those are destroyed instead. */
export function resetSocket(socket: Socket): void {
  try {
    socket.resetAndDestroy();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_INVALID_HANDLE_TYPE") throw error;
    socket.destroy();
  }
}
