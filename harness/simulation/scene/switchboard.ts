import { LOOPBACK_HOST, normalizeHostPort } from "../../core/host-names.ts";
import { getOrCompute } from "../../core/remembered.ts";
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

/** Decides where each connection of a simulation leads. None leads out of it. */
export class Switchboard {
  readonly actors: Actor[] = [];
  /** The ports on which the simulation itself listens. */
  readonly ownPorts = new Map<number, ConnectionAcceptor>();
  /** Those of them that are the receiver of `--effect-http`. */
  readonly receiverPorts = new Set<number>();
  /** The stand-ins for other services, by their host. */
  readonly services = new Map<string, ConnectionAcceptor>();
  /** The names of these hosts, without ports. */
  readonly stubHosts = new Set<string>();
  /** The hosts that were dialled, and can only mean Redis. */
  readonly redisHosts = new Set<string>();
  /** The open connections of processes. */
  readonly links = new Set<Link<Actor>>();
  /** The Redis servers to which processes cannot connect, once for each fault. */
  readonly redisOutages: number[] = [];
  /** How many faults keep processes from PostgreSQL. */
  postgresOutages = 0;
  /** How many of them have closed its port. */
  postgresPortOutages = 0;
  /** Called for each new connection of a process. */
  onLink: (link: Link<Actor>) => void = () => {};
  /** Called whenever PostgreSQL sends something to a process. */
  onPostgresReply: (() => void) | undefined;
  /** True: all addresses of Redis that are not declared lead to the first server. */
  joinsAddresses = false;
  /** Says how to give a host a stand-in. */
  adviseStub = adviseStub;
  private readonly turns = new Map<string, number>();
  /** The address by which each process has reached the first server. */
  private readonly firstAddresses = new Map<Actor | undefined, string>();
  private readonly stage: SimulationStage;
  private readonly watcher: ProxiedConnectionHooks<Actor>;
  private readonly escaped: (message: string) => void;

  /** @param escaped is told of a connection to something that the simulation does not have */
  constructor(stage: SimulationStage, watcher: ProxiedConnectionHooks<Actor>, escaped: (message: string) => void) {
    this.stage = stage;
    this.watcher = watcher;
    this.escaped = escaped;
  }

  /** A client reaches the stand-in by its name, or by the address that it has looked up. @param place `HOST` or `HOST:PORT` */
  addStub(place: string, accept: ConnectionAcceptor): void {
    const host = place.split(":", 1)[0]!;
    this.stubHosts.add(host);
    this.services.set(place, accept);
    this.services.set(place.replace(host, makeStubAddress(host)), accept);
  }

  /**
   * Undefined: the connection is refused.
   * @param from undefined: the simulation itself
   * @param isNoRedis true: the client does not mean Redis, so a closed port can refuse it before it has said anything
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
    if (named.length > 0) return to(this.inTurn(host, named, port));
    const isLocal = LOOPBACK_HOST.test(host);
    const local = isLocal ? this.listenerAt(port, from) : undefined;
    if (local || (isLocal && isNoRedis))
      return to(local, { isToItself: from?.ports.has(port) === true, isToReceiver: this.receiverPorts.has(port) });
    if (port === POSTGRES_PORT && this.postgresPortOutages > 0 && from?.isSpared === false) return undefined;
    this.redisHosts.add(host);
    if (REDIS_PORTS.has(port)) return toRedis();
    return (client) => this.byFirstBytes(client, from, isLocal ? undefined : `${host}:${port}`, port, toRedis);
  }

  private listenerAt(port: number, from: Actor | undefined): ConnectionAcceptor | undefined {
    const owner = from?.ports.has(port) ? from : this.actors.find(({ ports }) => ports.has(port));
    return (owner?.ports ?? this.ownPorts).get(port);
  }

  /** A process that listens on one port is reached there, whatever port the client names. */
  private inTurn(host: string, actors: readonly Actor[], port: number): ConnectionAcceptor | undefined {
    const listening = actors.filter(({ ports }) => ports.size > 0);
    const turn = getOrCompute(this.turns, host, () => 0);
    this.turns.set(host, turn + 1);
    const ports = listening[turn % listening.length]?.ports;
    return ports && (ports.get(port) ?? ports.values().next().value);
  }

  private toRedis(client: ByteConnection, actor: Actor | undefined, server: number, address: string): ByteConnection {
    const first = server === 0 ? getOrCompute(this.firstAddresses, actor, () => address) : address;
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
    const link = new Link(client, accept, to.actor?.isSpared ? { ...to, actor: undefined } : to, this.watcher);
    if (link.actor) {
      this.links.add(link);
      this.onLink(link);
    }
    return link;
  }

  /** A project names its Redis as it likes. Only what the client says first shows that it means Redis, or PostgreSQL. */
  private byFirstBytes(
    client: ByteConnection,
    from: Actor | undefined,
    remote: string | undefined,
    port: number,
    toRedis: () => ConnectionAcceptor | undefined,
  ): ByteConnection {
    const address = remote ?? (port ? `localhost:${port}` : "a Unix socket");
    let server: ByteConnection | undefined;
    const refuse = (bytes?: Buffer) => {
      // Nobody listens there at the moment, as after a kill.
      const isDown = bytes && (isResp(bytes) || isPostgres(bytes) || (isHttp(bytes) && remote === undefined));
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
    // With some protocols, such as that of MySQL, the server speaks first.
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
