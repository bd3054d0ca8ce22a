// In the tests, the service's port variable holds the port of the recording proxy, so that requests to that port reach
// the service. Tests may also start their own copy of the application there. It gets a free port instead of EADDRINUSE.
import net from "node:net";
import type { ForwardSettings } from "./settings.ts";

export function preventListeningOnProxyPort({ baseUrl }: ForwardSettings): void {
  const isProxyPort = (value: unknown) => typeof value !== "object" && String(value) === new URL(baseUrl).port;
  const { listen } = net.Server.prototype;
  net.Server.prototype.listen = function (this: net.Server, ...args: unknown[]) {
    if (isProxyPort(args[0])) args[0] = 0;
    else if (isProxyPort(Object(args[0]).port)) args[0] = { ...Object(args[0]), port: 0 };
    return Reflect.apply(listen, this, args);
  };
}
