import type { TlsTermination } from "../core/tls/terminate.ts";
import { type ListenAddress, type NodeOptions, ProxyCore, realTiming } from "../faults/proxy/proxy-core.ts";
import { canBindAddresses, sourceAddress } from "../faults/proxy/sources.ts";
import { crossSlotWarning } from "../redis/cluster-slots.ts";
import type { NodeNetwork } from "../redis/node-handle.ts";
import { CommandLog } from "./command-log.ts";
import type { Faults } from "./faults.ts";
import { type Options, readDurationMs, requiredLogin } from "./options.ts";
import type { Owner } from "./owner.ts";
import { refusal } from "./refusal.ts";
import type { Servers } from "./servers.ts";
import type { TestRedisAddress } from "./types.ts";

/** What a client needs beside the address. */
export type Access = Pick<TestRedisAddress, "username" | "password" | "tls">;

export type InstanceInfo = Pick<Servers, "kind" | "version" | "sentinel"> & {
  nodes: readonly ListenAddress[];
  access: Access;
};

/** All proxies of the process share one timer. */
const timing = realTiming();

const gapWarning = (what: string) => `The simulated Redis lacks ${what}. Use testRedis({ server: "real" }).`;

const isClient = (source: string): boolean => source.startsWith("client:");

/** Prints the first warning of each topic. */
export type Warn = (topic: "gap" | "cluster", text: string) => void;

/** One `testRedis`: its servers, the proxy in front of them, and what a test does with both. */
export class Instance {
  readonly log: CommandLog;
  readonly #options: Options;
  readonly #warn: Warn;
  readonly #proxy: ProxyCore;
  readonly #proxied: NodeOptions[] = [];
  readonly #watches = new Map<string, () => void>();
  #servers!: Servers;
  #tls: TlsTermination | undefined;
  #clients = 1;
  #tellsServersApart = false;
  #faults: Promise<Faults> | undefined;

  private constructor(options: Options, warn: Warn) {
    this.#warn = warn;
    this.#options = options;
    this.log = new CommandLog((found) => {
      if (options.clusterWarning)
        warn("cluster", `${crossSlotWarning(found)} testRedis({ clusterWarning: false }) hides this warning.`);
    });
    const events = { watchedCommand: (id: string) => this.#watches.get(id)?.(), connected() {}, replied() {} };
    this.#proxy = new ProxyCore(options.seed, events, () => {}, timing);
    this.#proxy.observe("log", ({ source, node }) =>
      isClient(source) ? this.log.recorderFor(source, node) : undefined,
    );
  }

  static async start(options: Options, owner: Owner, warn: Warn): Promise<Instance> {
    const instance = new Instance(options, warn);
    try {
      instance.#servers = await instance.#startServers(owner);
      return instance;
    } catch (error) {
      instance.#closeProxy();
      throw error;
    }
  }

  get info(): InstanceInfo {
    const { kind, version, addresses, sentinel } = this.#servers;
    const { username, password } = this.#options;
    const access = {
      ...(username && { username }),
      ...(password && { password }),
      ...(this.#tls && { tls: { ca: this.#tls.ca } }),
    };
    return { kind, version, sentinel, nodes: addresses, access };
  }

  async addClient(): Promise<ListenAddress & { name: string }> {
    const { topology } = this.#options;
    if (topology !== "single") {
      throw refusal(
        `client() requires the topology "single". With ${topology}, all clients discover the same addresses, so a fault cannot target just one client.`,
      );
    }
    const name = `client:${++this.#clients}`;
    return { name, ...(await this.#proxy.addNode({ ...this.#proxied[0]!, source: name })) };
  }

  async fault(text: unknown, client: string | undefined): Promise<string[]> {
    // Many tests have no fault, and need not wait for this code.
    this.#faults ??= import("./faults.ts").then(
      async ({ Faults }) =>
        new Faults({
          servers: this.#servers,
          topology: await this.#servers.topology(),
          proxy: this.#proxy,
          watches: this.#watches,
          options: this.#options,
          tellsServersApart: this.#tellsServersApart,
        }),
    );
    return (await this.#faults).start(text, { clients: this.#clients, client });
  }

  async heal(faultIds?: readonly string[]): Promise<void> {
    await (await this.#faults)?.heal(faultIds);
  }

  async hasFired(faultIds: readonly string[]): Promise<boolean> {
    return (await this.#faults)?.haveFired(faultIds) ?? false;
  }

  warnings(): string[] {
    return [...[...this.log.crossSlots.values()].map(crossSlotWarning), ...this.#servers.gaps.map(gapWarning)];
  }

  async advanceClock(duration: unknown): Promise<void> {
    const ms = readDurationMs(duration);
    const blocking = await (await this.#faults)?.blockingTtls();
    if (blocking) {
      throw refusal(
        `advanceClock cannot change TTLs during ${blocking}. Heal it first, or use a network fault, such as black-hole or refuse.`,
      );
    }
    const { ageTtlsWithEvents } = await import("../redis/age-ttls.ts");
    await ageTtlsWithEvents(await this.#servers.topology(), ms);
  }

  async reset(): Promise<void> {
    await this.heal();
    for (const { name } of this.#proxied) this.#proxy.redirect(name, name);
    const topology = await this.#servers.topology();
    // A setting can keep a server from being flushed. And a server that was down starts with those in its file.
    await this.#servers.restoreSettings();
    const wasDown = topology.nodes.some(({ server }) => server?.alive === false);
    await topology.reset();
    if (wasDown) await this.#servers.restoreSettings();
    // Replicas refuse this, and Redis 6.2 has no functions.
    await Promise.allSettled(topology.nodes.map(({ admin }) => admin.call("FUNCTION", "FLUSH")));
    this.log.clear();
    this.#servers.gaps.length = 0;
  }

  async close(): Promise<void> {
    // Some faults have clients or timers of their own. If healing fails, the servers must end all the same.
    await this.heal().catch(() => {});
    this.#closeProxy();
    await this.#servers.close();
  }

  async #startServers(owner: Owner): Promise<Servers> {
    const options = this.#options;
    const tls = options.tls ? (await import("../core/tls/terminate.ts")).terminateTls() : undefined;
    this.#tls = tls;
    // Replicas and sentinels pass the proxy, too, and use no TLS.
    const unwrap: NodeOptions["unwrap"] =
      tls && ((socket, source) => (isClient(source) ? tls.decrypt(socket) : socket));
    const network: NodeNetwork = {
      addNode: (node) => {
        this.#proxied.push({ ...node, unwrap });
        return this.#proxy.addNode({ ...node, unwrap, defaultSource: "client:1" });
      },
    };
    this.#tellsServersApart = options.topology !== "single" && (await canBindAddresses([sourceAddress("node:1")]));
    if (this.#tellsServersApart) network.sourceAddress = sourceAddress;
    else if (tls && options.topology !== "single") {
      throw refusal(
        `tls with the topology ${options.topology} needs several loopback addresses, and this system has only 127.0.0.1.`,
      );
    }
    if (options.server !== "simulated") {
      const real = await (await import("./real-servers.ts")).startRealServers(options, owner, network);
      if (real) return real;
    }
    return (await import("./simulated-server.ts")).startSimulatedServer(network, requiredLogin(options), (what) =>
      this.#warn("gap", gapWarning(what)),
    );
  }

  #closeProxy(): void {
    for (const { name } of this.#proxied) this.#proxy.removeNode(name);
  }
}
