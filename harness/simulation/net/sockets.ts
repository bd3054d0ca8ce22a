import { AsyncResource } from "node:async_hooks";
import net, { type AddressInfo } from "node:net";
import { getSystemErrorMap } from "node:util";
import { currentSimulation } from "../time/current-simulation.ts";
import type { VirtualProcess } from "../time/virtual-time.ts";
import { Handle } from "./handle.ts";
import type { Side, VirtualNetwork, Way } from "./network.ts";

// A socket of a simulation is Node's own `net.Socket`. Only its handle, which is native in Node, is ours. See `replace-net.ts`.

/** Finds a member that Node keeps under a private symbol. */
export function findSymbol(owner: object, description: string): symbol {
  const found = Object.getOwnPropertySymbols(owner).find((symbol) => symbol.description === description);
  if (!found)
    throw new Error(`The sockets of Node ${process.version} have no ${description}, which a simulation needs`);
  return found;
}

const sample = new net.Socket();
/** The option `onread`: data go into a buffer of the caller, instead of a new buffer for each packet. */
const ONREAD = {
  buffer: findSymbol(sample, "kBuffer"),
  callback: findSymbol(sample, "kBufferCb"),
  nextBuffer: findSymbol(sample, "kBufferGen"),
};

let ownerSymbol: symbol | undefined;

const errnos = new Map([...getSystemErrorMap()].map(([errno, [code]]) => [code, errno]));

/** The number by which a handle reports an error such as `ECONNREFUSED`. */
export const findErrno = (code: string): number => errnos.get(code)!;

/** About what the system buffers for one connection. Beyond this, a write is done only when the other end has read its bytes. */
const SEND_BUFFER_BYTES = 2 ** 21;

/** How much Node asks for in one read. */
const READ_BYTES = 2 ** 16;

/** What Node gives to `connect` of a handle. */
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

/** The handle of a socket. Undefined: the socket is closed, or a real one. */
export function findHandle(socket: object): SocketHandle | undefined {
  const { _handle: handle } = socket as OwnedSocket;
  return handle instanceof SocketHandle ? handle : undefined;
}

/** One end of a simulated connection. The other end calls the methods of `Side`, and Node calls those from `connect` on. */
export class SocketHandle extends Handle implements Side {
  readonly process: VirtualProcess;
  localPort: number | undefined;
  bytesRead = 0;
  bytesWritten = 0;
  /** True: the socket wants data. Node sets it. */
  reading = false;
  /** True: bytes have come since it last sent some. */
  hasAnswer = false;
  /** True: it belongs to an HTTP client, so it does not mean Redis. */
  speaksHttp = false;
  /** True: Node chooses its timeouts, and not the code under test. */
  isTimeoutOfNode = false;
  private readonly network: VirtualNetwork;
  private readonly way: Way = { lastNs: 0 };
  /** What has come while the socket did not read. Null is the end of the data. */
  private readonly unread: (Buffer | null)[] = [];
  private readonly waitingForRead: (() => void)[] = [];
  /** Its events see the values that each `AsyncLocalStorage` had when the connection was made. */
  private context = new AsyncResource("TCPWRAP");
  private localAddress: string;
  private remote: AddressInfo | undefined;
  private request: ConnectRequest | undefined;
  private peer: Side | undefined;
  /** What it has written, and the other end may not have read. A part of that has arrived. */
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

  /** Node names the owner of each handle under a private symbol. */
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
  join(peer: Side, localPort: number): this {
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

  /** As from the system, one read gives the packets that have piled up. Null is the end of the data. */
  private readUnread(): Buffer | null {
    const { unread } = this;
    const [first] = unread;
    // A reader that has paused must not take a write of any size into its stream.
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

  /** False: the socket wants no more for now. */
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
    // With `onread`, nobody asks the stream for data, but its end must still be seen.
    this.socket.read(0);
  }

  /** @param bytes belong to the network from now on */
  write(bytes: Buffer, done: () => void): void {
    // After `process.exit`, a `catch` or a `finally` may still run.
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
      // The question costs events, so it waits until the buffer is half full.
      if (mustWait || this.bytesArrived > SEND_BUFFER_BYTES / 2) peer.whenRead?.(this.takeArrived(finish));
    });
    if (!mustWait) done();
  }

  /** Returns the function that frees the room of the bytes that have arrived so far. */
  private takeArrived(afterwards: () => void): () => void {
    const { bytesArrived } = this;
    this.bytesArrived = 0;
    return () => {
      this.bytesUnderWay -= bytesArrived;
      afterwards();
    };
  }

  private send(arrive: (peer: Side) => void): void {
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

  /** The system closes the connections of a process that is gone. */
  private readonly processEnded = (): void => {
    this.send((peer) => peer.lost());
  };

  protected isActive(): boolean {
    return !this.isClosed && (this.isConnecting || (this.reading && !this.hasReadEnd));
  }

  protected countOpen(change: number): void {
    this.process.open.TCPSocketWrap += change;
  }

  /** Node calls it some ticks after `dial`, when it has checked and looked up the address. A Unix socket has no port. */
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

  /** Node takes 1 for a shutdown that is done at once. */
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
    // The stream emits its error in the next tick, and `close` must come after that.
    if (done) process.nextTick(() => process.nextTick(done));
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

  /** An HTTP agent calls it when it gives a kept connection to another request. */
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
