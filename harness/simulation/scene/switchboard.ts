import { LOOPBACK_HOST, normalizeHostPort } from "../../core/host-names.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import { POSTGRES_PORT } from "../../postgres/address.ts";
import { refuseLogin } from "../../postgres/faults.ts";
import { isPostgres } from "../../postgres/protocol.ts";
import { REDIS_PORTS } from "../../redis/default-address.ts";
import { type ConnectionEndpoints, isHttp, isResp, Link, type ProxiedConnectionHooks } from "../../traffic/link.ts";
import { makeStubAddress } from "../net/names.ts";
import type { Actor } from "./actor.ts";
import { FIRST_ADDRESS } from "./redis-layout.ts";
import type { SimulationStage } from "./stage.ts";
import { TEST } from "./traffic.ts";

/**
 * Routes each connection in a simulation to Redis, PostgreSQL, a stub or another process. No connection reaches an
 * outside host.
 */
export class Switchboard {
  readonly actors: Actor[] = [];
  /** The ports on which the user's test code listens, each with its connection handler. */
  readonly ownPorts = new Map<number, ConnectionAcceptor>();
  /** The test's own ports on which the `--effect-http` receiver listens. */
  readonly receiverPorts = new Set<number>();
  /** The stubs of external services, by host or `host:port`. */
  readonly services = new Map<string, ConnectionAcceptor>();
  /** The host names that have a stub, without ports. */
  readonly stubHosts = new Set<string>();
  /** The host names that clients have connected to as Redis. */
  readonly redisHosts = new Set<string>();
  /** The open connections of processes. */
  readonly links = new Set<Link<Actor>>();
  /** The indexes of the unreachable Redis servers, with one entry per active fault, because outages can overlap. */
  readonly redisOutages: number[] = [];
  /** The number of active faults that make PostgreSQL unavailable. */
  postgresOutages = 0;
  /** The number of active faults that have closed PostgreSQL's port. */
  postgresPortOutages = 0;
  /** Called for each new connection of a process. */
  onLink: (link: Link<Actor>) => void = () => {};
  /** Called whenever PostgreSQL sends something to a process. */
  onPostgresReply: (() => void) | undefined;
  /**
   * Whether different undeclared Redis addresses may all lead to the first server. If not, a process's second such
   * address is an error.
   */
  joinsAddresses = false;
  /** Builds the error message's advice on how to stub an unknown host. */
  adviseStub = adviseStub;
  /** The loopback ports that have refused a process, because nothing listened there at the time. */
  private readonly closedPorts = new Set<number>();
  private readonly turns = new Map<string, number>();
  /** The address that each process has used for the default Redis server. */
  private readonly firstAddresses = new Map<Actor | undefined, string>();
  private readonly stage: SimulationStage;
  private readonly watcher: ProxiedConnectionHooks<Actor>;
  private readonly escaped: (message: string) => void;

  /** @param escaped called with an error message when code connects to a host that is not simulated */
  constructor(stage: SimulationStage, watcher: ProxiedConnectionHooks<Actor>, escaped: (message: string) => void) {
    this.stage = stage;
    this.watcher = watcher;
    this.escaped = escaped;
  }

  /**
   * Registers a stub under both its host name and its simulated IP address.
   * @param place `HOST` or `HOST:PORT`
   */
  addStub(place: string, accept: ConnectionAcceptor): void {
    const host = place.split(":", 1)[0]!;
    this.stubHosts.add(host);
    this.services.set(place, accept);
    this.services.set(place.replace(host, makeStubAddress(host)), accept);
  }

  /**
   * Finds the handler for a new connection, or undefined to refuse it.
   * @param from the connecting process, or undefined for the test code
   * @param isNoRedis set if the client is known not to speak Redis, so a closed port can refuse it without waiting for
   * its first bytes
   */
  route(from: Actor | undefined, host: string, port: number, isNoRedis = false): ConnectionAcceptor | undefined {
    const to = (
      accept: ConnectionAcceptor | undefined,
      more?: Partial<ConnectionEndpoints<Actor>>,
    ): ConnectionAcceptor | undefined =>
      accept && ((client) => this.link(client, accept, { actor: from, host, ...more }));
    const service = this.services.get(`${host}:${port}`) ?? this.services.get(host);
    if (service) return to(service);
    const { servers, aliases } = this.stage.layout;
    const dialled = normalizeHostPort(host, port);
    const address = aliases[dialled] ?? dialled;
    const declared = servers.findIndex((server) => server.address === address);
    const toRedis = () => {
      const server = Math.max(0, declared);
      return from?.isSpared === false && this.redisOutages.includes(server)
        ? undefined
        : (client: ByteConnection) => this.toRedis(client, from, server, address);
    };
    if (declared > 0 || address !== dialled) {
      this.redisHosts.add(host);
      return toRedis();
    }
    const named = this.actors.filter(({ name, group }) => name === host || group === host);
    if (named.length > 0) return to(this.pickRoundRobin(host, named, port));
    const isLocal = LOOPBACK_HOST.test(host);
    const local = isLocal ? this.listenerAt(port, from) : undefined;
    if (isLocal && isNoRedis && !local) this.noteClosedPort(from, port);
    if (local || (isLocal && isNoRedis))
      return to(local, { isToItself: from?.ports.has(port) === true, isToReceiver: this.receiverPorts.has(port) });
    if (port === POSTGRES_PORT && this.postgresPortOutages > 0 && from?.isSpared === false) return undefined;
    this.redisHosts.add(host);
    if (REDIS_PORTS.has(port)) return toRedis();
    return (client) => this.routeByProtocol(client, from, isLocal ? undefined : `${host}:${port}`, port, toRedis);
  }

  /** The loopback addresses to which a process sent HTTP, although no part of the simulation ever listened there. */
  listMissingServers(): string[] {
    const isServed = (port: number) => this.ownPorts.has(port) || this.actors.some((one) => one.servedPorts.has(port));
    return [...this.closedPorts].filter((port) => !isServed(port)).map((port) => `localhost:${port}`);
  }

  private noteClosedPort(from: Actor | undefined, port: number): void {
    if (from && port > 0) this.closedPorts.add(port);
  }

  private listenerAt(port: number, from: Actor | undefined): ConnectionAcceptor | undefined {
    const owner = from?.ports.has(port) ? from : this.actors.find(({ ports }) => ports.has(port));
    return (owner?.ports ?? this.ownPorts).get(port);
  }

  /**
   * Picks one of a host's listening processes, round-robin. If that process does not listen on `port`, its first port
   * is used.
   */
  private pickRoundRobin(host: string, actors: readonly Actor[], port: number): ConnectionAcceptor | undefined {
    const listening = actors.filter(({ ports }) => ports.size > 0);
    const turn = this.turns.getOrInsertComputed(host, () => 0);
    this.turns.set(host, turn + 1);
    const ports = listening[turn % listening.length]?.ports;
    return ports && (ports.get(port) ?? ports.values().next().value);
  }

  private toRedis(client: ByteConnection, actor: Actor | undefined, server: number, address: string): ByteConnection {
    const first = server === 0 ? this.firstAddresses.getOrInsertComputed(actor, () => address) : address;
    if (first !== address && !this.joinsAddresses) this.escaped(undeclared(actor, first, address));
    if (actor) actor.hasReachedRedis = true;
    const from = actor?.isSpared === false ? actor.number : 0;
    return this.link(client, (wire) => this.stage.dialRedis(wire, from, server), { actor, server });
  }

  private toPostgres(client: ByteConnection, actor: Actor | undefined, address: string): ByteConnection | undefined {
    const { postgres } = this.stage;
    if (!postgres) return void this.escaped(lacksPostgres(actor, address));
    const isDown = actor !== undefined && this.postgresOutages > 0;
    const accept: ConnectionAcceptor = isDown
      ? refuseLogin
      : (wire) => postgres.accept(this.reportingReplies(wire), actor?.name ?? TEST, actor?.number ?? 0);
    return this.link(client, accept, { actor, host: "postgres", isToPostgres: true });
  }

  private reportingReplies(client: ByteConnection): ByteConnection {
    const { onPostgresReply } = this;
    if (!onPostgresReply) return client;
    return {
      receive(bytes) {
        onPostgresReply();
        client.receive(bytes);
      },
      finished: () => client.finished(),
      lost: () => client.lost(),
    };
  }

  private link(client: ByteConnection, accept: ConnectionAcceptor, to: ConnectionEndpoints<Actor>): Link<Actor> {
    const endpoints = to.actor?.isSpared ? { ...to, actor: undefined, sparedActor: to.actor } : to;
    const link = new Link(client, accept, endpoints, this.watcher);
    if (link.actor) {
      this.links.add(link);
      this.onLink(link);
    }
    return link;
  }

  /**
   * Routes a connection by sniffing its first bytes for the Redis or PostgreSQL protocol, because projects use
   * arbitrary host names and ports.
   */
  private routeByProtocol(
    client: ByteConnection,
    from: Actor | undefined,
    remote: string | undefined,
    port: number,
    toRedis: () => ConnectionAcceptor | undefined,
  ): ByteConnection {
    const address = remote ?? (port ? `localhost:${port}` : "a Unix socket");
    let server: ByteConnection | undefined;
    const refuse = (bytes?: Buffer) => {
      // If the client speaks a protocol that is simulated, its server is just down, as after a kill. Otherwise the
      // destination is unsupported.
      const isDown = bytes && (isResp(bytes) || isPostgres(bytes) || (isHttp(bytes) && remote === undefined));
      if (isDown && isHttp(bytes)) this.noteClosedPort(from, port);
      if (!isDown)
        this.escaped(
          notSimulated(
            from,
            address,
            this.adviseStub(address.replace(/:\d+$/, ""), bytes !== undefined && isHttp(bytes)),
          ),
        );
      server = CLOSED;
      client.lost();
    };
    // Refuse a client that stays silent. It probably uses an unsupported protocol in which the server speaks first,
    // such as MySQL's.
    const cancel = this.stage.after(SILENT_MS, refuse);
    return {
      receive: (bytes) => {
        cancel();
        if (!server && isResp(bytes)) server = toRedis()?.(client);
        if (!server && isPostgres(bytes)) server = this.toPostgres(client, from, address);
        if (!server) refuse(bytes);
        server!.receive(bytes);
      },
      finished() {
        cancel();
        (server ?? client).finished();
      },
      lost() {
        cancel();
        server?.lost();
      },
    };
  }
}

const SILENT_MS = 5_000;
const CLOSED: ByteConnection = { receive() {}, finished() {}, lost() {} };

function undeclared(from: Actor | undefined, one: string, other: string): string {
  const [usual, further] = other === FIRST_ADDRESS ? [other, one] : [one, other];
  return (
    `${from?.name ?? "The simulation"} uses Redis at ${one} and at ${other}, which may be one server or two. ` +
    `Declare a second server in the options of defineSimulation: { redis: [{ address: "${further}" }] }. ` +
    `Add replicaOf: "${usual}" if it is a replica, or sameAs: "${usual}" if both are one server.`
  );
}

const lacksPostgres = (from: Actor | undefined, address: string): string =>
  `${from?.name ?? "The simulation"} connects to PostgreSQL at ${address}. Give the simulation a private server in the options of ` +
  `defineSimulation: { postgres: true } for an empty one, or { postgres: "./schema.sql" }.`;

function adviseStub(host: string, speaksHttp: boolean): string {
  return speaksHttp
    ? `Add a stub: sim.service(${JSON.stringify(host)}, handler).`
    : "Only Redis, PostgreSQL and HTTP are simulated. Replace that client, or test the program with `harness app`, without --virtual.";
}

function notSimulated(from: Actor | undefined, address: string, advice: string): string {
  return `${from?.name ?? "The simulation"} connects to ${address}, which does not exist in the simulation. ${advice}`;
}
