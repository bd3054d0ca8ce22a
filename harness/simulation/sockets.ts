import { EventEmitter } from "node:events";
import type { AddressInfo, OnReadOpts } from "node:net";
import { Duplex } from "node:stream";
import { currentSimulation } from "./current-simulation.ts";
import type { Listener, Side, VirtualNetwork, Way } from "./network.ts";
import { remembered } from "./remembered.ts";
import type { VirtualProcess } from "./virtual-time.ts";

interface SocketOptions {
  port?: number | string;
  host?: string;
  allowHalfOpen?: boolean;
  onread?: OnReadOpts;
  timeout?: number;
}

/** A `net.Socket` of the simulation. */
export class VirtualSocket extends Duplex implements Side {
  connecting = false;
  remoteAddress: string | undefined;
  remotePort: number | undefined;
  localAddress: string | undefined;
  localPort: number | undefined;
  bytesRead = 0;
  bytesWritten = 0;
  /** True: bytes have come since it last sent some. */
  hasAnswer = false;
  /** True: it belongs to an HTTP client, so it does not mean Redis. */
  speaksHttp = false;
  /** True: Node chooses its timeouts, and not the code under test. */
  isTimeoutOfNode = false;
  readonly process: VirtualProcess;
  private readonly network: VirtualNetwork;
  private readonly way: Way = { lastNs: 0 };
  private peer: Side | undefined;
  private onread: OnReadOpts | undefined;
  private idle: NodeJS.Timeout | undefined;
  private holdsOpen = true;

  constructor({ allowHalfOpen = false }: SocketOptions = {}) {
    // `_destroy` emits `close` itself, because the event of a socket has an argument.
    super({ allowHalfOpen, emitClose: false, decodeStrings: false });
    const { time, network } = currentSimulation();
    this.process = time.current;
    this.network = network;
  }

  /** Takes what `net.connect` takes: options, or a port and a host, and a listener. */
  connect(...given: unknown[]): this {
    const args = given.flat();
    const [first, second] = args;
    const options = (
      typeof first === "object" && first !== null ? first : { port: first, host: second }
    ) as SocketOptions;
    const listener = args.find((arg) => typeof arg === "function");
    if (listener) this.once("connect", listener as () => void);
    this.connecting = true;
    this.localAddress = this.process.address;
    this.localPort = ++this.network.lastClientPort;
    this.remotePort = Number(options.port);
    this.remoteAddress = options.host ?? "localhost";
    this.onread = options.onread;
    if (options.allowHalfOpen) this.allowHalfOpen = true;
    if (options.timeout) this.setTimeout(options.timeout);
    this.hold();
    // A new connection takes one round trip.
    this.network.send(this.way, this.process, () => this.network.send(this.way, this.process, () => this.reach()));
    return this;
  }

  /** Makes this socket the server's end of an accepted connection. */
  join(peer: Side): this {
    this.peer = peer;
    this.remoteAddress = peer.process.address;
    this.remotePort = peer.localPort ?? ++this.network.lastUnnamedPort;
    this.isTimeoutOfNode = true;
    this.hold();
    return this;
  }

  private reach(): void {
    if (this.destroyed) return;
    this.connecting = false;
    const listener = this.network.listenerAt(this.remoteAddress!, this.remotePort!, this.process, this.speaksHttp);
    if (!listener || listener.process.state === "ended") {
      const { remoteAddress: address, remotePort: port } = this;
      const error = new Error(`connect ECONNREFUSED ${address}:${port}`);
      this.destroy(Object.assign(error, { code: "ECONNREFUSED", syscall: "connect", address, port }));
      return;
    }
    this.peer = listener.accept(this);
    this.emit("connect");
    this.emit("ready");
  }

  receive(bytes: Buffer): void {
    if (this.destroyed) return;
    this.idle?.refresh();
    this.bytesRead += bytes.length;
    this.hasAnswer = true;
    this.network.watcher?.receiving(this);
    if (this.onread) readInto(this.onread, bytes);
    else this.push(bytes);
  }

  finished(): void {
    if (this.destroyed) return;
    this.push(null);
    // With `onread`, nobody asks the stream for data, but its end must still be seen.
    this.read(0);
  }

  lost(): void {
    if (this.destroyed) return;
    this.destroy(Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET", syscall: "read" }));
  }

  private send(arrive: (peer: Side) => void): void {
    const { peer, process } = this;
    if (!peer) return;
    // A stopped process sends nothing until it is resumed.
    if (process.state === "stopped") process.time.at(process.time.nowNs, () => this.send(arrive), process);
    else this.network.send(this.way, peer.process, () => arrive(peer));
  }

  override _read(): void {}

  override _write(bytes: Buffer | string, encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    if (this.connecting) {
      this.once("connect", () => this._write(bytes, encoding, done));
      return;
    }
    // After `process.exit`, a `catch` or a `finally` may still run.
    if (this.process.state === "ended") return;
    this.idle?.refresh();
    // The sender may use the memory of these bytes again at once.
    const copy = Buffer.from(bytes as string, encoding);
    this.bytesWritten += copy.length;
    this.hasAnswer = false;
    this.network.watcher?.sending(this, copy);
    this.send((peer) => peer.receive(copy));
    done();
  }

  override _writev(chunks: { chunk: string; encoding: BufferEncoding }[], done: (error?: Error | null) => void): void {
    this._write(Buffer.concat(chunks.map(({ chunk, encoding }) => Buffer.from(chunk, encoding))), "binary", done);
  }

  override _final(done: (error?: Error | null) => void): void {
    if (this.connecting) {
      this.once("connect", () => this._final(done));
      return;
    }
    this.send((peer) => peer.finished());
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    if (!this.writableFinished) this.send((peer) => peer.finished());
    this.letGo();
    done(error);
    process.nextTick(() => this.emit("close", Boolean(error)));
  }

  resetAndDestroy(): this {
    this.send((peer) => peer.lost());
    this.peer = undefined;
    return this.destroy();
  }

  destroySoon(): void {
    if (this.writable) this.end();
    if (this.writableFinished) this.destroy();
    else this.once("finish", () => this.destroy());
  }

  private hold(): void {
    if (this.holdsOpen) this.process.open.TCPSocketWrap += 1;
    this.process.onEnd.add(this.processEnded);
  }

  private letGo(): void {
    if (this.process.onEnd.delete(this.processEnded) && this.holdsOpen) this.process.open.TCPSocketWrap -= 1;
    clearTimeout(this.idle);
  }

  /** The system closes the connections of a process that is gone. */
  private readonly processEnded = (): void => {
    this.send((peer) => peer.lost());
  };

  /** Emits `timeout` when no data were sent or received for this time. */
  setTimeout(ms: number, listener?: () => void): this {
    if (this.destroyed) return this;
    clearTimeout(this.idle);
    // As in Node, this timer keeps no process alive.
    if (ms > 0) {
      const timer = setTimeout(() => this.emit("timeout"), ms).unref();
      this.idle = Object.assign(timer, { isOfNode: this.isTimeoutOfNode });
    }
    if (listener) this[ms > 0 ? "once" : "off"]("timeout", listener);
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  ref(): this {
    return this.setRef(true);
  }

  unref(): this {
    return this.setRef(false);
  }

  private setRef(holdsOpen: boolean): this {
    const isOpen = this.process.onEnd.has(this.processEnded);
    if (isOpen && holdsOpen !== this.holdsOpen) this.process.open.TCPSocketWrap += holdsOpen ? 1 : -1;
    this.holdsOpen = holdsOpen;
    return this;
  }

  address(): AddressInfo {
    return { address: this.process.address, port: 0, family: "IPv4" };
  }
}

/** Implements Node's option `onread`: data go into a buffer of the caller, instead of a new buffer for each packet. */
function readInto({ buffer: given, callback }: OnReadOpts, bytes: Buffer): void {
  for (let from = 0; from < bytes.length; ) {
    const memory = typeof given === "function" ? given() : given;
    const length = bytes.copy(memory, 0, from);
    callback(length, memory);
    from += length;
  }
}

const EVERY_ADDRESS = /^(0\.0\.0\.0|::)$/;
/** Each process is a machine of its own, so only its own servers take a port from each other. */
const listeningIn = new WeakMap<VirtualProcess, Set<VirtualServer>>();

/** A `net.Server` of the simulation. */
export class VirtualServer extends EventEmitter implements Listener {
  declare process: VirtualProcess;
  declare private network: VirtualNetwork;
  declare private options: SocketOptions;
  declare private port: number;
  /** Undefined: every address. */
  declare private host: string | undefined;
  declare private sockets: number;
  declare private freePort: (() => void) | undefined;

  constructor(...args: unknown[]) {
    super();
    this.prepare(args);
  }

  /** Does the work of the constructor, which the servers of `node:http` do not run. */
  prepare(args: unknown[]): void {
    Reflect.apply(EventEmitter, this, []);
    this.sockets = 0;
    const { time, network } = currentSimulation();
    this.process = time.current;
    this.network = network;
    this.options = (args.find((arg) => typeof arg === "object") ?? {}) as SocketOptions;
    const listener = args.find((arg) => typeof arg === "function");
    if (listener) this.on("connection", listener as () => void);
  }

  /** Takes what `server.listen` takes: options, or a port and a host, and a listener. */
  listen(...args: unknown[]): this {
    const [first] = args;
    const { port, host } = (
      typeof first === "object" && first !== null ? first : { port: first, host: args[1] }
    ) as SocketOptions;
    const listener = args.find((arg) => typeof arg === "function");
    if (listener) this.once("listening", listener as () => void);
    this.port = Number(port) || this.network.freePort();
    this.host = typeof host === "string" && !EVERY_ADDRESS.test(host) ? host : undefined;
    const servers = remembered(listeningIn, this.process, () => new Set());
    if ([...servers].some((other) => this.collidesWith(other))) {
      const error = new Error(`listen EADDRINUSE: address already in use ${this.host ?? "::"}:${this.port}`);
      Object.assign(error, { code: "EADDRINUSE", syscall: "listen", address: this.host ?? "::", port: this.port });
      process.nextTick(() => this.emit("error", error));
      return this;
    }
    servers.add(this);
    this.freePort = this.network.listen(this.port, this);
    process.nextTick(() => this.emit("listening"));
    return this;
  }

  private collidesWith({ port, host }: VirtualServer): boolean {
    return port === this.port && (host === undefined || this.host === undefined || host === this.host);
  }

  accept(client: Side): Side {
    const { time } = this.process;
    const socket = time.as(this.process, () => new VirtualSocket(this.options).join(client));
    this.sockets += 1;
    socket.once("close", () => {
      this.sockets -= 1;
      this.closeIfEmpty();
    });
    time.at(time.nowNs, () => this.emit("connection", socket), this.process);
    return socket;
  }

  get listening(): boolean {
    return this.freePort !== undefined;
  }

  /** As in Node, the server is closed when its last connection is. */
  close(done?: () => void): this {
    listeningIn.get(this.process)?.delete(this);
    this.freePort?.();
    this.freePort = undefined;
    if (done) this.once("close", done);
    this.closeIfEmpty();
    return this;
  }

  private closeIfEmpty(): void {
    if (!this.listening && this.sockets === 0) process.nextTick(() => this.emit("close"));
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  address(): AddressInfo {
    return { address: this.process.address, port: this.port, family: "IPv4" };
  }
}
