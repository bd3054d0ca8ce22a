// Redirects Node's sockets to the stubs, because Node's HTTP clients ignore the proxy variables by default.

import dns from "node:dns";
import { appendFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { hostname } from "node:os";
import { TLSSocket } from "node:tls";
import { LOOPBACK_HOST, normalizeHostPort } from "../../../core/host-names.ts";
import { interceptConnect } from "../../../core/intercept-connect.ts";
import { tryOr } from "../../../core/try-or.ts";
import { MAIL_PORTS, OWN_STORES, TLS_MAIL_PORTS, UNSEEN_STORES } from "../../providers/known-ports.ts";
import type { DefaultRedirects, HostRedirect } from "./settings.ts";

type DnsCallback = (error: null, ...results: unknown[]) => void;

const isOutside = (host: string): boolean => !LOOPBACK_HOST.test(host) && host !== hostname();

/** A local mail server is stubbed too, because it may relay to real recipients. */
function chooseDefault({ web, mail }: DefaultRedirects, host: string, port: number): HostRedirect | undefined {
  if ([...MAIL_PORTS, ...TLS_MAIL_PORTS].includes(port)) return mail;
  return isOutside(host) && !(port in UNSEEN_STORES || port in OWN_STORES) ? web : undefined;
}

export function redirectHosts(redirects: readonly HostRedirect[], defaults?: DefaultRedirects): void {
  // Give each stubbed host its own address, so that it is still recognised if a client such as nodemailer resolves the
  // name itself.
  const hosts = redirects.map(({ place }) => place.split(":", 1)[0]!).filter((host) => !LOOPBACK_HOST.test(host));
  function findAddress(host: string): string | undefined {
    if (defaults?.allowed.some((endpoint) => endpoint.startsWith(`${host}:`))) return undefined;
    if (defaults && isOutside(host) && !net.isIP(host) && !hosts.includes(host)) hosts.push(host);
    const index = hosts.indexOf(host);
    return index < 0 ? undefined : `${defaults?.isPrivate ? 11 : 127}.77.${index >> 7}.${1 + (index & 127)}`;
  }
  const answer = (owner: object, name: string, results: (address: string, options: unknown) => unknown[]) => {
    const apply = (original: () => unknown, self: unknown, args: unknown[]) => {
      const address = findAddress(String(args[0]));
      if (!address) return Reflect.apply(original, self, args);
      if (defaults) tryOr(() => appendFileSync(defaults.lookupsFile, `${args[0]}\n`), undefined);
      const found = results(address, args[1]);
      if (typeof args.at(-1) !== "function") return Promise.resolve(found[0]);
      process.nextTick(args.at(-1) as DnsCallback, null, ...found);
    };
    Reflect.set(owner, name, new Proxy(Reflect.get(owner, name), { apply }));
  };
  answer(dns, "lookup", (address, options) => (Object(options).all ? [[{ address, family: 4 }]] : [address, 4]));
  answer(dns.promises, "lookup", (address, options) => [
    Object(options).all ? [{ address, family: 4 }] : { address, family: 4 },
  ]);
  for (const owner of [dns, dns.Resolver.prototype, dns.promises, dns.promises.Resolver.prototype]) {
    answer(owner, "resolve4", (address) => [[address]]);
    answer(owner, "resolve6", () => [[]]);
  }
  syncBuiltinESMExports();

  interceptConnect(net.Socket.prototype, (socket, destination) => {
    if (destination.path) return undefined;
    const host =
      hosts.find((name) => findAddress(name) === destination.host) ?? String(destination.host || "localhost");
    const port = Number(destination.port);
    if (defaults?.allowed.includes(normalizeHostPort(host, port))) return undefined;
    const [redirect = defaults && chooseDefault(defaults, host, port)] = [`${host}:${port}`, host].flatMap((name) =>
      redirects.filter(({ place }) => place === name),
    );
    if (redirect)
      return { to: { host: "127.0.0.1", port: socket instanceof TLSSocket ? redirect.tlsPort : redirect.plainPort } };
    return undefined;
  });
}
