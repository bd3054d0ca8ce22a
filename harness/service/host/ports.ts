import { once } from "node:events";
import net from "node:net";
import { UnavailableError } from "../../core/errors.ts";
import { type ConnectionAcceptor, pipe, wrapSocketAsByteConnection } from "../../core/wire.ts";

export const LOOPBACK = "127.0.0.1";

/** The TCP listeners for one running instance of the service. They close together, with their connections. */
export class TcpListenerGroup {
  private readonly listeners: net.Server[] = [];
  private readonly sockets = new Set<net.Socket>();

  /** Listens on `port`, or on a free port by default. @throws UnavailableError if the port is in use */
  async listen(onSocket: (socket: net.Socket) => void, port = 0, host = LOOPBACK): Promise<number> {
    const listener = net.createServer({ noDelay: true }, (socket) => onSocket(this.track(socket)));
    this.listeners.push(listener);
    await once(listener.listen(port, host), "listening").catch((cause: unknown) => {
      throw new UnavailableError(`Port ${port} is in use. Stop the process that listens on it.`, {
        code: "PORT_TAKEN",
        cause,
      });
    });
    return (listener.address() as net.AddressInfo).port;
  }

  /**
   * Opens the proxy's upstream connection. If a fault breaks the client's connection, the upstream one closes
   * gracefully, so that the last reply is still seen.
   */
  dial(port: number, host = LOOPBACK): ConnectionAcceptor {
    return (client) => {
      const socket = this.track(net.connect({ port, host, noDelay: true }));
      pipe(socket, client);
      return { ...wrapSocketAsByteConnection(socket), lost: () => void socket.end() };
    };
  }

  private track(socket: net.Socket): net.Socket {
    this.sockets.add(socket);
    return socket.on("error", () => {}).on("close", () => this.sockets.delete(socket));
  }

  close(): void {
    for (const listener of this.listeners) listener.close();
    for (const socket of this.sockets) socket.destroy();
  }
}

export const relay = (socket: net.Socket, accept: ConnectionAcceptor): void =>
  pipe(socket, accept(wrapSocketAsByteConnection(socket)));
