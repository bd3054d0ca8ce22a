// Routes the service's outgoing HTTP and SMTP calls to stubs, through HTTP_PROXY and similar variables, and in Node through a preloaded hook.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { Socket } from "node:net";
import { join } from "node:path";
import { LOOPBACK_HOST } from "../../core/host-names.ts";
import { type TlsTermination, terminateTls } from "../../core/tls/terminate.ts";
import { pipe, wrapSocketAsByteConnection } from "../../core/wire.ts";
import type { Environment } from "../../program/shell.ts";
import { toRequestListener } from "../../search/stub-listener.ts";
import type { Stubs } from "../play/stubs.ts";
import { LOOPBACK, relay, type TcpListenerGroup } from "./ports.ts";
import type { HostRedirect } from "./preload/settings.ts";
import type { SendingProcess, TrafficProxy } from "./traffic.ts";

export interface StubRouterOptions {
  stubs: Stubs;
  traffic: TrafficProxy;
  ports: TcpListenerGroup;
  /** A world-readable folder for certificate files. */
  folder: string;
  /** Whether the SMTP stub must hide AUTH. Nodemailer refuses to send with empty credentials if the server offers AUTH. Other clients refuse to log in if it does not. */
  usesNodemailer: boolean;
  /** Called when the service contacts a host that has no stub. */
  onUnstubbedHost(host: string): void;
  /** Receives errors thrown by the user's stub code. */
  fail(error: unknown): void;
}

const TLS_HANDSHAKE_FIRST_BYTE = 0x16;
/** The environment variables from which OpenSSL, Go, Python's requests, curl, AWS clients and Node read CA certificates. */
const CERTIFICATE_VARIABLES = [
  "SSL_CERT_FILE",
  "REQUESTS_CA_BUNDLE",
  "CURL_CA_BUNDLE",
  "AWS_CA_BUNDLE",
  "NODE_EXTRA_CA_CERTS",
];
const PROXY_VARIABLES = ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"];
const NO_PROXY = "localhost,127.0.0.1,::1";

const readHost = (place: string): string => place.split(":", 1)[0]!;

export class StubRouter {
  private readonly options: StubRouterOptions;
  private readonly stubAddresses: string[];
  private readonly tls: TlsTermination;
  private readonly stubPorts = new Map<string, number>();

  constructor(options: StubRouterOptions) {
    this.options = options;
    this.stubAddresses = Object.keys(options.stubs.services);
    this.tls = terminateTls(this.stubAddresses.map(readHost));
  }

  /** Starts the stubs' servers. @param findSender identifies the process that connected to a shared port */
  async start(findSender: (socket: Socket) => SendingProcess): Promise<void> {
    const { ports } = this.options;
    for (const place of this.stubAddresses) {
      this.stubPorts.set(place, await ports.listen(await this.makeServer(place)));
      const [host = "", port] = place.split(":");
      if (LOOPBACK_HOST.test(host) && port)
        await ports.listen((socket) => this.accept(socket, findSender(socket), place), Number(port));
    }
  }

  private async makeServer(place: string): Promise<(socket: Socket) => void> {
    const { stubs, fail } = this.options;
    if (stubs.isMailHost(place)) {
      const { serveMail } = await import("../mail/entry.ts");
      return serveMail(stubs.openMailbox(place), this.tls.certificate, this.options.usesNodemailer);
    }
    const http = createServer(toRequestListener((request) => stubs.answer(place, request), fail));
    return (socket) => http.emit("connection", socket);
  }

  /** Opens the proxy and redirect ports through which one process reaches the stubs. */
  async open(
    sender: SendingProcess,
    inherited: Environment,
  ): Promise<{ variables: Environment; redirects: HostRedirect[] }> {
    const { stubs, ports, folder } = this.options;
    const redirects: HostRedirect[] = [];
    if (this.stubAddresses.length === 0) return { variables: {}, redirects };
    for (const place of this.stubAddresses.filter((other) => !LOOPBACK_HOST.test(readHost(other)))) {
      const plainPort = await ports.listen((socket) => this.accept(socket, sender, place));
      const tlsPort = await ports.listen((socket) => this.accept(this.decrypt(socket), sender, place));
      redirects.push({ place, plainPort, tlsPort });
    }
    const proxyUrl = `http://${LOOPBACK}:${await ports.listen((socket) => this.accept(socket, sender))}`;
    const mail = redirects.find(({ place }) => stubs.isMailHost(place));
    const [file, others = ""] = [join(folder, `${sender.name}.pem`), inherited.NODE_EXTRA_CA_CERTS];
    writeFileSync(file, this.tls.ca + (existsSync(others) ? readFileSync(others, "utf8") : ""));
    const variables = {
      ...Object.fromEntries(CERTIFICATE_VARIABLES.map((name) => [name, file])),
      ...Object.fromEntries(PROXY_VARIABLES.map((name) => [name, proxyUrl])),
      ...{ NO_PROXY, no_proxy: NO_PROXY },
      ...(mail && { SMTP_HOST: LOOPBACK, SMTP_PORT: String(mail.plainPort) }),
    };
    return { variables, redirects };
  }

  private decrypt(socket: Socket): Socket {
    return this.tls.decrypt(socket).on("error", () => {});
  }

  /** Routes a connection to its stub. @param place the stub's address, or undefined if the client names it in an HTTP proxy request */
  private accept(socket: Socket, sender: SendingProcess, place?: string): void {
    const { stubs, traffic, ports, onUnstubbedHost } = this.options;
    const link = (to: string) => traffic.intercept(sender, ports.dial(this.stubPorts.get(to)!), { host: readHost(to) });
    // Relay SMTP immediately, because its client sends nothing until the server has greeted it.
    if (place !== undefined && stubs.isMailHost(place)) return void relay(socket, link(place));
    socket.once("data", (first: Buffer) => {
      if (first[0] === TLS_HANDSHAKE_FIRST_BYTE) {
        socket.pause().unshift(first);
        return this.accept(this.decrypt(socket), sender, place);
      }
      const [, method, authority = ""] =
        /^([A-Z]+) (?:https?:\/\/)?([^/ ]*)/.exec(first.toString("latin1", 0, 300)) ?? [];
      const wanted =
        place ?? [authority, `${authority}:80`, readHost(authority)].find((name) => this.stubPorts.has(name));
      if (wanted === undefined) {
        onUnstubbedHost(readHost(authority));
        return void socket.end("HTTP/1.1 502 No stub\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
      }
      if (method === "CONNECT") {
        socket.write("HTTP/1.1 200 OK\r\n\r\n");
        return this.accept(socket, sender, wanted);
      }
      const wire = link(wanted)(wrapSocketAsByteConnection(socket));
      pipe(socket, wire);
      wire.receive(place === undefined ? rewriteProxyRequestToPath(first) : first);
    });
  }
}

/** Rewrites an HTTP proxy request's absolute URL to a path. Adds `Connection: close`, because the client's next request may be for another host. */
const rewriteProxyRequestToPath = (bytes: Buffer): Buffer =>
  Buffer.from(
    bytes.toString("latin1").replace(/^(\S+) https?:\/\/[^/ ]*\/?(.*\r\n)/, "$1 /$2Connection: close\r\n"),
    "latin1",
  );
