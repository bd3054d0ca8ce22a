import type { Socket } from "node:net";

/** Sends a TCP RST. Node refuses that for a Unix socket and for TLS, so those are closed at once. */
export function resetSocket(socket: Socket): void {
  try {
    socket.resetAndDestroy();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_INVALID_HANDLE_TYPE") throw error;
    socket.destroy();
  }
}
