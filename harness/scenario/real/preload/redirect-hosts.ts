// Redirects Node's sockets to the stubs, because Node's HTTP clients ignore the proxy variables by default.
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { TLSSocket } from "node:tls";
import { interceptConnect } from "../../../core/own-servers/intercept-connect.ts";
import type { HostRedirect } from "./settings.ts";

type DnsCallback = (error: null, ...results: unknown[]) => void;

export function redirectHosts(redirects: readonly HostRedirect[]): void {
  // Give each stubbed host its own loopback address, so that it is still recognised if a client such as nodemailer resolves the name itself.
  const hosts = redirects.map(({ place }) => place.split(":", 1)[0]!);
  const addresses = new Map(hosts.map((host, index) => [host, `127.77.${index >> 7}.${1 + (index & 127)}`]));
  const answer = (owner: object, name: string, results: (address: string, options: unknown) => unknown[]) => {
    const apply = (original: () => unknown, self: unknown, args: unknown[]) => {
      const address = addresses.get(String(args[0]));
      if (!address) return Reflect.apply(original, self, args);
      process.nextTick(args.at(-1) as DnsCallback, null, ...results(address, args[1]));
    };
    Reflect.set(owner, name, new Proxy(Reflect.get(owner, name), { apply }));
  };
  answer(dns, "lookup", (address, options) => (Object(options).all ? [[{ address, family: 4 }]] : [address, 4]));
  for (const owner of [dns, dns.Resolver.prototype]) {
    answer(owner, "resolve4", (address) => [[address]]);
    answer(owner, "resolve6", () => [[]]);
  }
  syncBuiltinESMExports();

  interceptConnect(net.Socket.prototype, (socket, destination) => {
    const host = hosts.find((name) => name === destination.host || addresses.get(name) === destination.host);
    const [redirect] = [`${host}:${destination.port}`, host].flatMap((name) =>
      redirects.filter(({ place }) => place === name),
    );
    if (!redirect) return undefined;
    return { to: { host: "127.0.0.1", port: socket instanceof TLSSocket ? redirect.tlsPort : redirect.plainPort } };
  });
}
