import { AsyncResource } from "node:async_hooks";
import { currentSimulation } from "../time/current-simulation.ts";
import type { VirtualProcess } from "../time/virtual-time.ts";
import { Handle } from "./handle.ts";
import type { Listener, VirtualEndpoint, VirtualNetwork } from "./network.ts";
import { findErrno, SocketHandle, toAddressInfo } from "./sockets.ts";

const EVERY_ADDRESS = /^(0\.0\.0\.0|::)$/;
/**
 * The listening servers of each process. Each process simulates a separate machine, so ports conflict only within a
 * process.
 */
const listeningIn = new WeakMap<VirtualProcess, Set<ServerHandle>>();

/** Takes the place of the native handle of a `net.Server`. */
export class ServerHandle extends Handle implements Listener {
  readonly process: VirtualProcess;
  /** The callback that `net.Server` assigns. It wraps an accepted handle in a socket, and emits `connection`. */
  onconnection!: (status: number, client: SocketHandle) => void;
  /**
   * Fills in the server's address and port. Undefined for a Unix socket, which makes `server.address()` return the
   * path.
   */
  readonly getsockname: ((result: object) => number) | undefined;
  private readonly network: VirtualNetwork;
  private readonly context = new AsyncResource("TCPSERVERWRAP");
  private readonly address: string;
  private readonly port: number;
  private freePort: (() => void) | undefined;

  /** @param port 0 for any free port, or -1 if `address` is the path of a Unix socket */
  constructor(address: string, port: number) {
    super();
    const { time, network } = currentSimulation();
    this.process = time.current;
    this.network = network;
    this.address = address;
    if (port === -1) {
      this.port = network.portsOfPaths.getOrInsertComputed(address, () => network.freePort());
      return;
    }
    this.port = port || network.freePort();
    this.getsockname = (result) => {
      Object.assign(result, toAddressInfo(address, this.port));
      return 0;
    };
  }

  listen(): number {
    const servers = listeningIn.getOrInsertComputed(this.process, () => new Set());
    if ([...servers].some((other) => this.collidesWith(other))) return findErrno("EADDRINUSE");
    servers.add(this);
    this.freePort = this.network.listen(this.port, this);
    this.noteActivity();
    return 0;
  }

  private collidesWith({ port, address }: ServerHandle): boolean {
    const overlaps = address === this.address || EVERY_ADDRESS.test(address) || EVERY_ADDRESS.test(this.address);
    return port === this.port && overlaps;
  }

  accept(client: VirtualEndpoint): VirtualEndpoint {
    const { time } = this.process;
    const join = () => new SocketHandle().join(client, this.port);
    const handle = time.as(this.process, () => this.context.runInAsyncScope(join));
    const announce = () => (this.freePort ? this.onconnection(0, handle) : handle.reset(() => {}));
    time.at(time.nowNs, () => this.context.runInAsyncScope(announce), this.process);
    return handle;
  }

  close(): void {
    listeningIn.get(this.process)?.delete(this);
    this.freePort?.();
    this.freePort = undefined;
    this.noteActivity();
  }

  fchmod(): number {
    return 0;
  }

  protected isActive(): boolean {
    return this.freePort !== undefined;
  }

  protected countOpen(change: number): void {
    this.process.servers += change;
  }
}
