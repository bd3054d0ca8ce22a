import { remembered } from "../remembered.ts";
import type { Actor } from "./actor.ts";
import { isHttp, isResp, Link, type LinkWatcher } from "./link.ts";
import type { Accept, Stage, Wire } from "./stage.ts";

export const REDIS_ADDRESS = { host: "localhost", port: 6379 } as const;
export const REDIS_PORTS = new Set([6379, 6380]);
export const LOCAL = /^(localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;

/** Decides where each connection of a simulation leads. None leads out of it. */
export class Switchboard {
  readonly actors: Actor[] = [];
  /** The ports on which the simulation itself listens. */
  readonly ownPorts = new Map<number, Accept>();
  /** The stand-ins for other services, by their host. */
  readonly services = new Map<string, Accept>();
  /** The hosts that were dialled, and can only mean Redis. */
  readonly redisHosts = new Set<string>();
  /** The open connections of processes. */
  readonly links = new Set<Link>();
  /** While this is above 0, processes cannot connect to Redis. */
  redisOutages = 0;
  /** Called for each new connection of a process. */
  onLink: (link: Link) => void = () => {};
  private readonly turns = new Map<string, number>();
  private readonly stage: Stage;
  private readonly watcher: LinkWatcher;
  private readonly escaped: (message: string) => void;

  /** @param escaped is told of a connection to something that the simulation does not have */
  constructor(stage: Stage, watcher: LinkWatcher, escaped: (message: string) => void) {
    this.stage = stage;
    this.watcher = watcher;
    this.escaped = escaped;
  }

  /**
   * Undefined: the connection is refused.
   * @param from undefined: the simulation itself
   * @param isNoRedis true: the client does not mean Redis, so a closed port can refuse it before it has said anything
   */
  route(from: Actor | undefined, host: string, port: number, isNoRedis = false): Accept | undefined {
    const to = (accept: Accept | undefined): Accept | undefined =>
      accept && ((client) => this.link(client, accept, { actor: from, host }));
    const service = this.services.get(`${host}:${port}`) ?? this.services.get(host);
    if (service) return to(service);
    const named = this.actors.filter(({ name, group }) => name === host || group === host);
    if (named.length > 0) return to(this.inTurn(host, named, port));
    const isLocal = LOCAL.test(host);
    const local = isLocal ? this.listenerAt(port, from) : undefined;
    if (local || (isLocal && isNoRedis)) return to(local);
    this.redisHosts.add(host);
    if (REDIS_PORTS.has(port))
      return from && this.redisOutages > 0 ? undefined : (client) => this.toRedis(client, from);
    return (client) => this.byFirstBytes(client, from, isLocal ? undefined : `${host}:${port}`, port);
  }

  private listenerAt(port: number, from: Actor | undefined): Accept | undefined {
    const owner = from?.ports.has(port) ? from : this.actors.find(({ ports }) => ports.has(port));
    return (owner?.ports ?? this.ownPorts).get(port);
  }

  /** A process that listens on one port is reached there, whatever port the client names. */
  private inTurn(host: string, actors: readonly Actor[], port: number): Accept | undefined {
    const listening = actors.filter(({ ports }) => ports.size > 0);
    const turn = remembered(this.turns, host, () => 0);
    this.turns.set(host, turn + 1);
    const ports = listening[turn % listening.length]?.ports;
    return ports && (ports.get(port) ?? ports.values().next().value);
  }

  private toRedis(client: Wire, actor: Actor | undefined): Wire {
    return this.link(client, (wire) => this.stage.dialRedis(wire, actor?.number ?? 0), { actor });
  }

  private link(client: Wire, accept: Accept, to: { actor: Actor | undefined; host?: string }): Link {
    const link = new Link(client, accept, to, this.watcher);
    if (to.actor) {
      this.links.add(link);
      this.onLink(link);
    }
    return link;
  }

  /** A project names its Redis as it likes. Only what the client says first shows that it means Redis. */
  private byFirstBytes(client: Wire, from: Actor | undefined, remote: string | undefined, port: number): Wire {
    let server: Wire | undefined;
    const refuse = (bytes?: Buffer) => {
      // Nobody listens there at the moment, as after a kill.
      const isDown = bytes && (isResp(bytes) || (isHttp(bytes) && remote === undefined));
      if (!isDown)
        this.escaped(notSimulated(from, remote ?? `localhost:${port}`, bytes !== undefined && isHttp(bytes)));
      server = CLOSED;
      client.lost();
    };
    // With some protocols, such as that of MySQL, the server speaks first.
    const cancel = this.stage.after(SILENT_MS, refuse);
    return {
      receive: (bytes) => {
        cancel();
        if (!server && isResp(bytes) && !(from && this.redisOutages > 0)) server = this.toRedis(client, from);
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
const CLOSED: Wire = { receive() {}, finished() {}, lost() {} };

function notSimulated(from: Actor | undefined, address: string, speaksHttp: boolean): string {
  const advice = speaksHttp
    ? `Give it a stand-in: sim.service(${JSON.stringify(address.replace(/:\d+$/, ""))}, handler).`
    : "Only Redis and HTTP are simulated. Replace that client, or test the program with `harness app`.";
  return `${from?.name ?? "The simulation"} connects to ${address}, which the simulation does not have. ${advice}`;
}
