import type { ChildProcess } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { RpcChannel } from "../../core/channel.ts";
import { type NodeChild, startNodeChild } from "../../core/node-child.ts";
import { envWithoutTls } from "../../core/platform.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { CommandWatch, FaultEnd, FaultNetwork } from "../fault.ts";
import type { Exchange } from "./connection/connection.ts";
import type { NetworkFault } from "./network-fault.ts";
import type { Applied, ListenAddress, NodeOptions, ProxyCore, ProxyEvents, ProxyStats } from "./proxy-core.ts";

interface FaultProxyOptions {
  /**
   * Kills the proxy's process if its parent cannot. Even without a supervisor, the proxy exits when its parent does.
   */
  supervisor?: Supervisor | undefined;
  /** The seed for all of the proxy's random choices. */
  seed: number;
}

/** Starts the fault proxy in a child process. */
export async function startFaultProxy({ supervisor, seed }: FaultProxyOptions): Promise<FaultProxy> {
  const proxy = new FaultProxy(
    startNodeChild("harness/faults/proxy/entry.js", {
      name: "The fault proxy",
      supervisor,
      args: [String(seed)],
      env: envWithoutTls(),
      outputs: ["inherit"],
    }),
  );
  // Wait for a first RPC reply, which shows that the proxy's process is ready.
  await proxy.stats();
  return proxy;
}

/**
 * The parent process's handle on the fault proxy. Each method resolves once its change has taken effect, and rejects if
 * the proxy's process has exited. The events are:
 * - `died`: the process exited without a call to `close`.
 * - `connected`: a new connection's source, its address as the server sees it, its node, and its monotonic time.
 * - `replied`: requests and their replies, for nodes that were added with `reportsCommands`.
 */
export class FaultProxy
  extends EventEmitter<{
    died: [Error];
    connected: [source: string, address: string, node: string, atNs: bigint];
    replied: [Exchange];
  }>
  implements FaultNetwork
{
  private readonly child: ChildProcess;
  private readonly channel: RpcChannel<ProxyCore, ProxyEvents>;
  private readonly watches = new Map<string, () => void>();
  private isClosing = false;

  constructor({ child, port }: NodeChild) {
    super();
    this.child = child;
    this.channel = new RpcChannel(port, {
      watchedCommand: (watchId) => this.watches.get(watchId)?.(),
      connected: (...report) => void this.emit("connected", ...report),
      replied: (exchange) => void this.emit("replied", exchange),
    });
    port.onClose((reason) => {
      if (!this.isClosing) this.emit("died", reason);
    });
  }

  get pid(): number | undefined {
    return this.child.pid;
  }

  /** Opens a proxy port for a node. Resolves with the address that clients use instead of the node's own. */
  addNode(node: NodeOptions): Promise<ListenAddress> {
    return this.channel.call("addNode", node);
  }

  removeNode(name: string): Promise<void> {
    return this.channel.call("removeNode", name);
  }

  redirect(name: string, to: string): Promise<void> {
    return this.channel.call("redirect", name, to);
  }

  /** Activates a fault on all current and future connections of its targets. It replaces any fault with the same id. */
  setFault(id: string, fault: NetworkFault): Promise<Applied> {
    return this.channel.call("setFault", id, fault);
  }

  /** Ends a fault. Bytes that it held back are passed on in order. Connections that lost bytes are reset. */
  clearFault(id: string): Promise<FaultEnd> {
    return this.channel.call("clearFault", id);
  }

  /** Whether a client's bytes wait in the proxy, on a connection to which this fault applies. */
  holdsRequests(id: string): Promise<boolean> {
    return this.channel.call("holdsRequests", id);
  }

  /**
   * Calls back once Redis has executed the nth command that matches `watch`. Resolves with a function that ends the
   * watch.
   */
  async onCommand(id: string, watch: CommandWatch, onApplied: () => void): Promise<() => Promise<void>> {
    this.watches.set(id, onApplied);
    await this.channel.call("setWatch", id, watch);
    return async () => {
      this.watches.delete(id);
      await this.clearFault(id);
    };
  }

  stats(options?: { reset: boolean }): Promise<ProxyStats> {
    return this.channel.call("stats", options);
  }

  /** Ends the proxy's process, which closes all proxied connections. */
  async close(): Promise<void> {
    this.isClosing = true;
    if (this.child.exitCode !== null || this.child.signalCode !== null) return;
    const exit = once(this.child, "exit");
    if (this.child.connected) this.child.disconnect();
    const killer = setTimeout(() => this.child.kill("SIGKILL"), 2_000);
    await exit;
    clearTimeout(killer);
  }
}
