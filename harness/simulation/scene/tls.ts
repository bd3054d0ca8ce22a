import net from "node:net";
import tls from "node:tls";

/**
 * Makes `tls.connect` return an unencrypted connection. Both ends are inside the simulation, and fault injection must
 * be able to parse the commands.
 */
export function withoutEncryption(): void {
  const connect = (...args: unknown[]) => {
    const given = args.find((arg) => typeof arg === "object") as
      | (tls.ConnectionOptions & { socket?: net.Socket })
      | undefined;
    const [port = given?.port, host = given?.host] = args.filter(
      (arg) => typeof arg === "string" || typeof arg === "number",
    );
    const socket = given?.socket ?? net.connect({ port: Number(port), host: String(host ?? "localhost") });
    const listener = args.find((arg) => typeof arg === "function");
    if (listener) socket.once("secureConnect", listener as () => void);
    if (socket.connecting) socket.once("connect", () => socket.emit("secureConnect"));
    else process.nextTick(() => socket.emit("secureConnect"));
    return Object.assign(socket, {
      encrypted: true,
      authorized: true,
      alpnProtocol: false,
      getPeerCertificate: () => ({}),
    });
  };
  Object.assign(tls, { connect });
}
