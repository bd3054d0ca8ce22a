import { AsyncResource } from "node:async_hooks";
import net, { type AddressInfo } from "node:net";
import { getSystemErrorMap } from "node:util";
import { currentSimulation } from "../time/current-simulation.ts";
import { Immediate } from "../time/timers.ts";
import type { VirtualProcess } from "../time/virtual-time.ts";
import { Handle } from "./handle.ts";
import type { PacketOrder, VirtualEndpoint, VirtualNetwork } from "./network.ts";

// A simulated socket is Node's own `net.Socket`, with its native handle replaced by a `SocketHandle`. See
// `replace-net.ts`.

/** Finds a member that Node keeps under a private symbol. */
export function findSymbol(owner: object, description: string): symbol {
  const found = Object.getOwnPropertySymbols(owner).find((symbol) => symbol.description === description);
  if (!found)
    throw new Error(`The sockets of Node ${process.version} have no ${description}, which a simulation needs`);
  return found;
}

const sample = new net.Socket();
/**
 * The private symbols behind the socket option `onread`, which reads into the caller's buffer instead of allocating one
 * per packet.
 */
const ONREAD = {
  buffer: findSymbol(sample, "kBuffer"),
  callback: findSymbol(sample, "kBufferCb"),
  nextBuffer: findSymbol(sample, "kBufferGen"),
};

let ownerSymbol: symbol | undefined;

const errnos = new Map([...getSystemErrorMap()].map(([errno, [code]]) => [code, errno]));

/** The number by which a handle reports an error such as `ECONNREFUSED`. */
export const findErrno = (code: string): number => errnos.get(code)!;

/**
 * The approximate size of the kernel's buffers for one connection. Once they are full, a write completes only when the
 * peer has read its bytes.
 */
const SEND_BUFFER_BYTES = 2 ** 21;

/** The buffer size of one socket read in Node. */
const READ_BYTES = 2 ** 16;

/** The request object that `net.Socket` passes to its handle's `connect`. */
interface ConnectRequest {
  address: string;
  oncomplete(status: number, handle: object, request: object, isReadable: boolean, isWritable: boolean): void;
}

export type OwnedSocket = net.Socket & { _handle: unknown; _unrefTimer(): void };

export const toAddressInfo = (address: string, port: number): AddressInfo => ({
  address,
  family: net.isIPv6(address) ? "IPv6" : "IPv4",
  port,
});

/** Returns a socket's simulated handle, or undefined if the socket is closed or real. */
export function findHandle(socket: object): SocketHandle | undefined {
  const { _handle: handle } = socket as OwnedSocket;
  return handle instanceof SocketHandle ? handle : undefined;
}

/**
 * One end of a simulated connection, which replaces a `net.Socket`'s native handle. The peer calls the
 * `VirtualEndpoint` methods, and Node calls the native handle's methods, such as `connect` and `shutdown`.
 */
export class SocketHandle extends Handle implements VirtualEndpoint {
  readonly process: VirtualProcess;
  localPort: number | undefined;
  bytesRead = 0;
  bytesWritten = 0;
  /** Set by `net.Socket` while its stream wants more data. */
  reading = false;
  /** Whether the socket has received data since its last write. */
  hasAnswer = false;
  /** Whether an HTTP client owns this socket. Such a connection is never routed to Redis. */
  speaksHttp = false;
  /** Whether this socket's timeouts are set by Node itself, rather than by the code under test. */
  isTimeoutOfNode = false;
  private readonly network: VirtualNetwork;
  private readonly way: PacketOrder = { lastNs: 0 };
  /** Packets that arrived while the socket was paused. Null marks the end of the stream. */
  private readonly unread: (Buffer | null)[] = [];
  private readonly waitingForRead: (() => void)[] = [];
  /**
   * The async context for socket events, so that they see the `AsyncLocalStorage` values from when the connection was
   * opened.
   */
  private context = new AsyncResource("TCPWRAP");
  private localAddress: string;
  private remote: AddressInfo | undefined;
  private request: ConnectRequest | undefined;
  private peer: VirtualEndpoint | undefined;
  /**
   * The written bytes that the peer may not have read yet, for backpressure. `bytesArrived` counts those that have
   * reached the peer.
   */
  private bytesUnderWay = 0;
  private bytesArrived = 0;
  private isConnecting = false;
  private hasSentEnd = false;
  private hasReadEnd = false;
  private isClosed = false;

  constructor() {
    super();
    const { time, network } = currentSimulation();
    this.process = time.current;
    this.network = network;
    this.localAddress = this.process.address;
    this.process.onEnd.add(this.processEnded);
  }

  /** The `net.Socket` that owns this handle. Node stores it on the handle under a private symbol. */
  private get socket(): OwnedSocket {
    ownerSymbol ??= findSymbol(this, "owner_symbol");
    return Reflect.get(this, ownerSymbol) as OwnedSocket;
  }

  /** Begins a connection. The host is the name that the client gave, because the network routes by names. */
  dial(host: string, port: number): void {
    this.localPort ??= ++this.network.lastClientPort;
    this.isConnecting = true;
    this.noteActivity();
    const reach = () => this.context.runInAsyncScope(() => this.reach(host, port));
    // A new connection takes one round trip.
    this.network.send(this.way, this.process, () => this.network.send(this.way, this.process, reach));
  }

  /** Makes this the server's end of an accepted connection. */
  join(peer: VirtualEndpoint, localPort: number): this {
    this.peer = peer;
    this.localPort = localPort;
    this.remote = toAddressInfo(peer.process.address, peer.localPort ?? ++this.network.lastUnnamedPort);
    this.isTimeoutOfNode = true;
    return this;
  }

  private reach(host: string, port: number): void {
    const { request } = this;
    if (this.isClosed || !request) return;
    this.isConnecting = false;
    const listener = this.network.listenerAt(host, port, this.process, this.speaksHttp);
    const isRefused = !listener || listener.process.state === "ended";
    if (isRefused && this.remote) request.address = host;
    if (!isRefused) this.peer = listener.accept(this);
    request.oncomplete(isRefused ? findErrno("ECONNREFUSED") : 0, this, request, true, true);
    this.noteActivity();
  }

  receive(bytes: Buffer): void {
    if (this.isClosed) return;
    this.hasAnswer = true;
    this.process.lastReceivedNs = this.process.time.nowNs;
    this.network.watcher?.receiving(this.socket, bytes);
    this.take(bytes);
  }

  whenRead(callback: () => void): void {
    if (this.isClosed || !this.unread[0]) callback();
    else this.waitingForRead.push(callback);
  }

  private releaseWriter(): void {
    if (this.waitingForRead.length === 0 || (!this.isClosed && this.unread[0])) return;
    for (const callback of this.waitingForRead.splice(0)) callback();
  }

  finished(): void {
    this.take(null);
  }

  lost(): void {
    if (this.isClosed) return;
    const details = { errno: findErrno("ECONNRESET"), code: "ECONNRESET", syscall: "read" };
    this.context.runInAsyncScope(() => this.socket.destroy(Object.assign(new Error("read ECONNRESET"), details)));
  }

  private take(bytes: Buffer | null): void {
    this.unread.push(bytes);
    this.context.runInAsyncScope(this.passUnread);
  }

  private readonly passUnread = (): void => {
    const { socket, unread } = this;
    while (unread.length > 0 && this.reading && !this.isClosed) {
      const bytes = this.readUnread();
      socket._unrefTimer();
      if (!bytes) this.passEnd();
      else if (!this.passData(bytes)) this.readStop();
    }
    this.releaseWriter();
  };

  /** Joins buffered packets into one read, as the kernel does. Returns null at the end of the stream. */
  private readUnread(): Buffer | null {
    const { unread } = this;
    const [first] = unread;
    // Split a very large packet, or a paused stream would absorb all of it and the sender would see no backpressure.
    if (first && first.length > SEND_BUFFER_BYTES) {
      unread[0] = first.subarray(READ_BYTES);
      return first.subarray(0, READ_BYTES);
    }
    if (!unread[0] || !unread[1]) return unread.shift() ?? null;
    const packets: Buffer[] = [];
    for (let length = 0; unread[0] && length < READ_BYTES; length += packets.at(-1)!.length)
      packets.push(unread.shift()!);
    return Buffer.concat(packets);
  }

  /** Delivers bytes to the socket's stream or `onread` callback. Returns false to signal backpressure. */
  private passData(bytes: Buffer): boolean {
    const { socket } = this;
    const memory = Reflect.get(socket, ONREAD.buffer) as Uint8Array | null;
    const length = memory ? bytes.copy(memory) : bytes.length;
    this.bytesRead += length;
    if (!memory) return socket.push(bytes);
    if (length < bytes.length) this.unread.unshift(bytes.subarray(length));
    const wantsMore = Reflect.get(socket, ONREAD.callback).call(socket, length, memory) !== false;
    const next: unknown = Reflect.get(socket, ONREAD.nextBuffer)?.();
    if (next instanceof Uint8Array) Reflect.set(socket, ONREAD.buffer, next);
    return wantsMore;
  }

  private passEnd(): void {
    if (this.hasReadEnd) return;
    this.hasReadEnd = true;
    this.noteActivity();
    this.socket.push(null);
    // With the `onread` option nothing reads the stream, so trigger a read to make it emit `end`.
    this.socket.read(0);
  }

  /** Sends bytes to the peer. The buffer is not copied, so the caller must not modify it afterwards. */
  write(bytes: Buffer, done: () => void): void {
    // Drop writes from an exited process. The simulated `process.exit` throws, so `catch` and `finally` blocks may
    // still run.
    if (this.process.state === "ended") return;
    this.bytesWritten += bytes.length;
    this.bytesUnderWay += bytes.length;
    this.hasAnswer = false;
    this.network.watcher?.sending(this.socket, bytes);
    const mustWait = this.bytesUnderWay > SEND_BUFFER_BYTES;
    this.send((peer) => {
      this.bytesArrived += bytes.length;
      const finish = () => mustWait && this.soon(done);
      if (!peer.whenRead) this.takeArrived(finish)();
      peer.receive(bytes);
      // Tracking the peer's reads costs extra events, so start only when the send buffer is half full.
      if (mustWait || this.bytesArrived > SEND_BUFFER_BYTES / 2) peer.whenRead?.(this.takeArrived(finish));
    });
    if (!mustWait) done();
  }

  /** Returns a callback that releases the send buffer space of the bytes delivered so far. */
  private takeArrived(afterwards: () => void): () => void {
    const { bytesArrived } = this;
    this.bytesArrived = 0;
    return () => {
      this.bytesUnderWay -= bytesArrived;
      afterwards();
    };
  }

  private send(arrive: (peer: VirtualEndpoint) => void): void {
    const { peer, process } = this;
    if (!peer) return;
    // A stopped process sends nothing until it is resumed.
    if (process.state === "stopped") process.time.at(process.time.nowNs, () => this.send(arrive), process);
    else this.network.send(this.way, peer.process, () => arrive(peer));
  }

  private soon(act: () => void): void {
    const { time } = this.process;
    time.at(time.nowNs, () => this.context.runInAsyncScope(act), this.process);
  }

  /** Resets the connection when its process exits, as the operating system would. */
  private readonly processEnded = (): void => {
    this.send((peer) => peer.lost());
  };

  protected isActive(): boolean {
    return !this.isClosed && (this.isConnecting || (this.reading && !this.hasReadEnd));
  }

  protected countOpen(change: number): void {
    this.process.open.TCPSocketWrap += change;
  }

  /**
   * Called by `net.Socket` a few ticks after `dial`, once the address is validated and resolved. `port` is undefined
   * for a Unix socket.
   */
  connect(request: ConnectRequest, address: string, port?: number): number {
    this.request = request;
    if (port !== undefined) this.remote = toAddressInfo(address, port);
    return 0;
  }

  connect6(request: ConnectRequest, address: string, port: number): number {
    return this.connect(request, address, port);
  }

  bind(address: string, port: number): number {
    if (!/^(0\.0\.0\.0|::)$/.test(address)) this.localAddress = address;
    if (port) this.localPort = port;
    return 0;
  }

  bind6(address: string, port: number): number {
    return this.bind(address, port);
  }

  readStart(): number {
    this.reading = true;
    this.noteActivity();
    if (this.unread.length > 0) this.soon(this.passUnread);
    return 0;
  }

  readStop(): number {
    this.reading = false;
    this.noteActivity();
    return 0;
  }

  /** Half-closes the connection. Returning 1 tells Node that the shutdown completed synchronously. */
  shutdown(): number {
    this.hasSentEnd = true;
    this.send((peer) => peer.finished());
    return 1;
  }

  close(done?: () => void): void {
    if (!this.hasSentEnd && !this.isClosed) this.shutdown();
    this.isClosed = true;
    this.releaseWriter();
    this.process.onEnd.delete(this.processEnded);
    this.noteActivity();
    // Node emits `close` after the immediates of this turn of the event loop. The second hop also lets those run that
    // are scheduled later in this turn, such as the write with which node-redis sends a new command.
    if (done) new Immediate(() => new Immediate(done, []), []);
  }

  reset(done: () => void): number {
    this.send((peer) => peer.lost());
    this.peer = undefined;
    this.close(done);
    return 0;
  }

  getsockname(result: object): number {
    Object.assign(result, toAddressInfo(this.localAddress, this.localPort ?? 0));
    return 0;
  }

  getpeername(result: object): number {
    Object.assign(result, this.remote);
    return 0;
  }

  /** Called by `http.Agent` when it reuses a keep-alive connection for another request. */
  asyncReset(): void {
    this.context = new AsyncResource("TCPWRAP");
  }

  getAsyncId(): number {
    return this.context.asyncId();
  }

  getProviderType(): number {
    return 0;
  }

  setNoDelay(): number {
    return 0;
  }

  setKeepAlive(): number {
    return 0;
  }

  useUserBuffer(): void {}
}
