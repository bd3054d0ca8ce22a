import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { interceptConnect } from "../../core/intercept-connect.ts";
import { withoutEncryption } from "../scene/tls.ts";

export const LOOPBACK = "127.0.0.1";

export const dialledHosts = new Set<string>();

/** The first line of each connection to the gateway: who connects, and where to. */
export type Greeting = [from: string, host: string, port: number];

interface Redirection {
  gatewayPort: number;
  name(): string;
  /** Whether a connection is Holdfast's own, and so bypasses the gateway. */
  isDirect(host: string, port: number): boolean;
  /**
   * Reports that a server that asked for `port` is bound to the real port `actual`. Without `actual`, the server has
   * closed.
   */
  listens(port: number, actual?: number): void;
}

type Address = { host?: string; port?: number | string };

export function addressIn(args: readonly unknown[]): { host: string; port: number; listeners: unknown[] } {
  const [first, second] = args;
  const { host, port } = (
    typeof first === "object" && first !== null ? first : { port: first, host: second }
  ) as Address;
  const listeners = args.filter((arg) => typeof arg === "function");
  return { host: typeof host === "string" ? host : "localhost", port: Number(port) || 0, listeners };
}

/**
 * Redirects every TCP connection of this process to the run's gateway, so that none reaches a server from the user's
 * configuration.
 */
export function redirectSockets({ gatewayPort, name, isDirect, listens }: Redirection): void {
  interceptConnect(net.Socket.prototype, (socket, destination) => {
    const { host, port } = addressIn([destination]);
    if (isDirect(host, port)) return undefined;
    dialledHosts.add(host);
    return {
      to: { host: LOOPBACK, port: gatewayPort, localAddress: undefined, localPort: undefined },
      afterConnectCall: () => socket.setNoDelay().write(`${JSON.stringify([name(), host, port] satisfies Greeting)}\n`),
    };
  });
  const { listen } = net.Server.prototype;
  net.Server.prototype.listen = function (this: net.Server, ...args: unknown[]) {
    const { port, listeners } = addressIn(args);
    this.prependOnceListener("listening", () => {
      const actual = (this.address() as net.AddressInfo).port;
      listens(port || actual, actual);
      this.once("close", () => listens(port || actual));
    });
    return Reflect.apply(listen, this, [{ host: LOOPBACK, port: 0 }, ...listeners]);
  };
  withoutEncryption();
  syncBuiltinESMExports();
}
