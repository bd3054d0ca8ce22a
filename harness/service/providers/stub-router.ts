// Routes the service's outgoing HTTP and SMTP calls to stubs, through HTTP_PROXY and similar variables, and in Node
// through a preloaded hook.

import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { Socket } from "node:net";
import { delimiter, join } from "node:path";
import { LOOPBACK_HOST } from "../../core/host-names.ts";
import { type TlsTermination, terminateTls } from "../../core/tls/terminate.ts";
import { pipe, wrapSocketAsByteConnection } from "../../core/wire.ts";
import { currentSandbox, isInPrivateNetwork } from "../../sandbox/current.ts";
import { STUB_ADDRESS } from "../../sandbox/private-network.ts";
import { appendRefusal, fileOfRecord, ignoreRefusals, isOfRunsServer, readRecord } from "../../sandbox/record.ts";
import { SENDMAIL_REFUSALS_VARIABLE, SENDMAIL_SCRIPT } from "../../sandbox/sendmail.ts";
import { markPortRefused, trapOutsidePorts } from "../../sandbox/traps.ts";
import { toRequestListener } from "../../search/stub-listener.ts";
import { isTlsHandshake } from "../../traffic/link.ts";
import { LOOPBACK, relay, type TcpListenerGroup } from "../host/ports.ts";
import type { HostRedirect, PreloadSettings } from "../host/preload/settings.ts";
import type { SendingProcess, TrafficProxy } from "../host/traffic.ts";
import type { Environment } from "../shell.ts";
import { ANY_MAIL_HOST, ANY_WEB_HOST } from "./default-stub.ts";
import { MAIL_PORTS, TLS_MAIL_PORTS, UNSEEN_STORES, WEB_PORTS } from "./known-ports.ts";
import { startNameServer } from "./name-server.ts";
import type { Stubs } from "./stubs.ts";

export interface StubRouterOptions {
  stubs: Stubs;
  traffic: TrafficProxy;
  ports: TcpListenerGroup;
  /** A world-readable folder for certificate files. */
  folder: string;
  /**
   * Whether the SMTP stub must hide AUTH. Nodemailer refuses to send with empty credentials if the server offers AUTH.
   * Other clients refuse to log in if it does not.
   */
  usesNodemailer: boolean;
  /** Whether all processes are Node, whose preloaded hook reaches the default stubs without a proxy. */
  isNodeOnly: boolean;
  /** The endpoints of the servers that the user named, which get no stub. */
  allowed: readonly string[];
  /** Called when the service contacts a host that has no stub. */
  onUnstubbedHost(host: string): void;
  /** Receives errors thrown by the user's stub code. */
  fail(error: unknown): void;
}

/**
 * The process that calls a stub. Undefined for the user's commands, such as `--start`, whose calls are answered, but
 * neither paused nor counted as effects.
 */
export type Caller = SendingProcess | undefined;

const HTTP2_PREFACE_METHOD = "PRI";
/**
 * The environment variables from which OpenSSL, Go, Python's requests, curl, AWS clients and Node read CA certificates.
 */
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

/** The names by which `ignore` can refer to a refused connection: its address, its host, or its kind of store. */
const listRefusalNames = (target: string): string[] =>
  [target, target.replace(/^localhost:/, `${LOOPBACK}:`)]
    .flatMap((address) => [address, readHost(address)])
    .concat(UNSEEN_STORES[Number(target.split(":").at(-1))] ?? []);

export class StubRouter {
  private readonly options: StubRouterOptions;
  private readonly stubAddresses: string[];
  private readonly tls: TlsTermination;
  private readonly stubPorts = new Map<string, { observed: number; unobserved: number }>();
  private readonly refusalsFile: string;
  private readonly lookupsFile: string;
  private readonly earlierRefusals: number;
  private readonly servedAddresses = new Set<string>();
  private readonly sendmail: string;
  private openedRoutes = 0;
  private nameServer: { close(): void } | undefined;

  constructor(options: StubRouterOptions) {
    this.options = options;
    this.stubAddresses = options.stubs.listHosts();
    this.tls = terminateTls(this.stubAddresses.map(readHost), options.stubs.hasDefaults);
    const sandbox = currentSandbox();
    // With --no-sandbox, the stubs still refuse what they cannot serve.
    this.refusalsFile = sandbox ? fileOfRecord(sandbox) : join(options.folder, "refusals");
    this.earlierRefusals = readRecord(this.refusalsFile).length;
    ignoreRefusals(({ target }) => listRefusalNames(target).some((name) => options.stubs.isIgnored(name)));
    this.lookupsFile = join(options.folder, "lookups");
    writeFileSync(this.lookupsFile, "");
    this.sendmail = join(options.folder, "sendmail");
    writeFileSync(this.sendmail, SENDMAIL_SCRIPT, { mode: 0o755 });
  }

  /** Starts the stubs' servers. @param findSender identifies the process that connected to a shared port */
  async start(findSender: (socket: Socket) => Caller): Promise<void> {
    const { ports, stubs } = this.options;
    const unobservedStubs = stubs.makeUnobservedCopy();
    const serve = async (place: string) =>
      this.stubPorts.set(place, {
        observed: await ports.listen(await this.makeServer(place, stubs)),
        unobserved: await ports.listen(await this.makeServer(place, unobservedStubs)),
      });
    for (const place of this.stubAddresses) {
      await serve(place);
      const [host = "", port] = place.split(":");
      if (LOOPBACK_HOST.test(host) && port)
        await ports.listen((socket) => this.accept(socket, findSender(socket), place), Number(port));
    }
    if (!stubs.hasDefaults) return;
    for (const place of [ANY_WEB_HOST, ANY_MAIL_HOST]) await serve(place);
    if (!isInPrivateNetwork()) return;
    this.nameServer = startNameServer((host) => appendFileSync(this.lookupsFile, `${host}\n`));
    await this.serveKnownPorts(STUB_ADDRESS, findSender);
  }

  /**
   * Serves the default stubs on their standard ports in a private network, except for ports that the service itself has
   * taken.
   */
  async serveKnownPorts(address: string, findSender: (socket: Socket) => Caller): Promise<void> {
    if (this.nameServer && !this.servedAddresses.has(address)) await this.serveDefaultStubs(address, findSender);
    if (address === LOOPBACK && !this.options.isNodeOnly) await trapOutsidePorts();
  }

  private async serveDefaultStubs(address: string, findSender: (socket: Socket) => Caller): Promise<void> {
    this.servedAddresses.add(address);
    const serve = (numbers: readonly number[], onSocket: (socket: Socket) => void) =>
      Promise.allSettled(numbers.map((port) => this.options.ports.listen(onSocket, port, address)));
    if (address === STUB_ADDRESS)
      await serve(WEB_PORTS, (socket) => this.accept(socket, findSender(socket), ANY_WEB_HOST));
    await serve(MAIL_PORTS, (socket) => this.accept(socket, findSender(socket), ANY_MAIL_HOST));
    await serve(TLS_MAIL_PORTS, (socket) => this.accept(this.decrypt(socket), findSender(socket), ANY_MAIL_HOST));
    const stores = Object.keys(UNSEEN_STORES).map(Number);
    const host = address === LOOPBACK ? "localhost" : "an outside host";
    const bound = await serve(stores, (socket) => this.refuse(socket, `${host}:${socket.localPort}`));
    for (const [at, port] of stores.entries())
      if (address === LOOPBACK && bound[at]!.status === "fulfilled") markPortRefused(port);
  }

  private refuse(socket: Socket, address: string): void {
    appendRefusal(this.refusalsFile, { action: "connect", target: address });
    socket.destroy();
  }

  /**
   * The `HOST:PORT` of each connection so far that not even a default stub could serve, unless it is ignored. A part
   * that is not known is empty.
   */
  listRefusals(): string[] {
    return readRecord(this.refusalsFile)
      .slice(this.earlierRefusals)
      .filter(({ action, target }) => action === "mail" || (action === "connect" && !target.startsWith("/")))
      .filter((refusal) => !isOfRunsServer(refusal))
      .map(({ target }) => target)
      .filter((target) => !listRefusalNames(target).some((name) => this.options.stubs.isIgnored(name)));
  }

  /** The outside hosts whose address the service has looked up so far, in order. */
  listLookups(): string[] {
    return readFileSync(this.lookupsFile, "utf8").split("\n").filter(Boolean);
  }

  /** The variables that make a process find the replacement of `sendmail` first. */
  redirectSendmail({ PATH = "" }: Environment): Environment {
    const { stubs, folder } = this.options;
    return stubs.hasDefaults
      ? { PATH: `${folder}${delimiter}${PATH}`, [SENDMAIL_REFUSALS_VARIABLE]: this.refusalsFile }
      : {};
  }

  close(): void {
    this.nameServer?.close();
    this.nameServer = undefined;
  }

  private async makeServer(place: string, stubs: Stubs): Promise<(socket: Socket) => void> {
    const { fail } = this.options;
    if (stubs.isMailHost(place)) {
      const { serveMail } = await import("./mail/entry.ts");
      const mailbox = stubs.openMailbox(place);
      // Python's `starttls()` fails unless the server offers it. Nodemailer needs no offer.
      mailbox.offersStartTls ||= !(place in stubs.services) && !this.options.usesNodemailer;
      return serveMail(mailbox, this.tls.certificate, this.options.usesNodemailer);
    }
    const http = createServer(toRequestListener((request, isOpen) => stubs.answer(place, request, isOpen), fail));
    return (socket) => http.emit("connection", socket);
  }

  /** Opens the proxy and redirect ports through which one process reaches the stubs. */
  async open(sender: Caller, inherited: Environment): Promise<{ variables: Environment } & PreloadSettings> {
    const { stubs, ports, folder, isNodeOnly } = this.options;
    const redirects: HostRedirect[] = [];
    if (this.stubAddresses.length === 0 && !stubs.hasDefaults) return { variables: {}, redirects };
    const redirect = async (place: string): Promise<HostRedirect> => ({
      place,
      plainPort: await ports.listen((socket) => this.accept(socket, sender, place)),
      tlsPort: await ports.listen((socket) => this.accept(this.decrypt(socket), sender, place)),
    });
    // A local stub's own port does not always tell a command from a worker.
    const needsRedirect = (place: string) => !LOOPBACK_HOST.test(readHost(place)) || (!sender && place.includes(":"));
    for (const place of this.stubAddresses.filter(needsRedirect)) redirects.push(await redirect(place));
    const defaults = stubs.hasDefaults
      ? {
          web: await redirect(ANY_WEB_HOST),
          mail: await redirect(ANY_MAIL_HOST),
          lookupsFile: this.lookupsFile,
          isPrivate: isInPrivateNetwork(),
          sendmail: this.sendmail,
          allowed: this.options.allowed,
        }
      : undefined;
    // Avoid the proxy where the hook and the name server suffice, because a proxied request cannot be traced to its
    // source line.
    const proxyUrl =
      sender && isNodeOnly && this.nameServer
        ? ""
        : `http://${LOOPBACK}:${await ports.listen((socket) => this.accept(socket, sender))}`;
    const mail = redirects.find(({ place }) => place in stubs.services && stubs.isMailHost(place));
    const [file, others = ""] = [join(folder, `${++this.openedRoutes}.pem`), inherited.NODE_EXTRA_CA_CERTS];
    writeFileSync(file, this.tls.ca + (existsSync(others) ? readFileSync(others, "utf8") : ""));
    const variables = {
      ...Object.fromEntries(CERTIFICATE_VARIABLES.map((name) => [name, file])),
      ...Object.fromEntries(PROXY_VARIABLES.map((name) => [name, proxyUrl])),
      NO_PROXY,
      no_proxy: NO_PROXY,
      ...(mail && { SMTP_HOST: LOOPBACK, SMTP_PORT: String(mail.plainPort) }),
    };
    return { variables, redirects, defaults };
  }

  private decrypt(socket: Socket): Socket {
    return this.tls.decrypt(socket).on("error", () => {});
  }

  /**
   * Routes a connection to its stub.
   * @param place the stub's address, or undefined if the client names it in an HTTP proxy request
   */
  private accept(socket: Socket, sender: Caller, place?: string): void {
    const { stubs, traffic, ports, onUnstubbedHost } = this.options;
    const link = (to: string, host = to) => {
      const { observed, unobserved } = this.stubPorts.get(to)!;
      if (!sender) return ports.dial(unobserved);
      return traffic.intercept(sender, ports.dial(observed), {
        host: readHost(host),
        isToMail: stubs.hasDefaults && stubs.isMailHost(to),
      });
    };
    // Relay SMTP immediately, because its client sends nothing until the server has greeted it.
    if (place !== undefined && stubs.isMailHost(place)) return void relay(socket, link(place));
    socket.once("data", (first: Buffer) => {
      if (isTlsHandshake(first)) {
        socket.pause().unshift(first);
        return this.accept(this.decrypt(socket), sender, place);
      }
      const [, method, authority = ""] =
        /^([A-Z]+) (?:https?:\/\/)?([^/ ]*)/.exec(first.toString("latin1", 0, 300)) ?? [];
      if (place === ANY_WEB_HOST && (method === undefined || method === HTTP2_PREFACE_METHOD))
        return this.refuse(socket, `${Reflect.get(socket, "servername") || ""}:`);
      const host = authority || (/\r\nhost: *(\S+)/i.exec(first.toString("latin1"))?.[1] ?? "");
      const wanted =
        place !== undefined && place !== ANY_WEB_HOST
          ? place
          : [host, `${host}:80`, readHost(host), ANY_WEB_HOST].find((name) => this.stubPorts.has(name));
      if (wanted === undefined) {
        onUnstubbedHost(readHost(authority));
        return void socket.end("HTTP/1.1 502 No stub\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
      }
      if (method === "CONNECT") {
        socket.write("HTTP/1.1 200 OK\r\n\r\n");
        return this.accept(socket, sender, wanted);
      }
      const wire = link(wanted, wanted === ANY_WEB_HOST ? host : wanted)(wrapSocketAsByteConnection(socket));
      pipe(socket, wire);
      wire.receive(place === undefined ? rewriteProxyRequestToPath(first) : first);
    });
  }
}

/**
 * Rewrites an HTTP proxy request's absolute URL to a path. Adds `Connection: close`, because the client's next request
 * may be for another host.
 */
const rewriteProxyRequestToPath = (bytes: Buffer): Buffer =>
  Buffer.from(
    bytes.toString("latin1").replace(/^(\S+) https?:\/\/[^/ ]*\/?(.*\r\n)/, "$1 /$2Connection: close\r\n"),
    "latin1",
  );
