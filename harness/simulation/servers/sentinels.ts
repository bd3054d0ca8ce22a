import { setTimeout as sleep } from "node:timers/promises";
import { MapReply, NULL_ARRAY, type Reply } from "../../redis/resp.ts";
import { PRIMARY_NAME, QUORUM } from "../../redis/topologies/sentinel.ts";
import { DEFAULT_DETECTION_MS, type Failover, type SentinelGroup } from "../../redis/topologies/topology.ts";
import { NotSimulatedError } from "../redis/commands/server.ts";
import { connectServers, ReplicatingNode } from "./replication.ts";
import { ownedServer, type SimulatedServer } from "./servers.ts";

// Simulates Redis Sentinel's client-visible behaviour. Each sentinel pings all nodes and other sentinels through the
// fault proxy, so partitions affect it realistically. There is no leader election: the first sentinel with a quorum
// promotes a replica, which always succeeds.

/** A node or a sentinel, with the port at which the others find it. */
type MonitoredServer = Pick<ReplicatingNode, "server" | "port">;

/** A sentinel's view of which node is the primary. Each failover increases the epoch. */
interface Configuration {
  epoch: number;
  primary: ReplicatingNode;
}

/** The state that all simulated sentinels of one primary share. */
interface Group {
  nodes: readonly ReplicatingNode[];
  sentinels: Sentinel[];
  downAfterMs: number;
  /**
   * Each server's latest view of which node is the primary. Data nodes relay this view too, because real sentinels
   * exchange it over the data nodes' pub/sub channels.
   */
  known: Map<MonitoredServer, Configuration>;
  onPromotion(primary: ReplicatingNode, former: ReplicatingNode): void;
}

const HOST = "127.0.0.1";
const PING_EVERY_MS = 500;
const RECONNECT_MS = 100;
/** Real sentinels watch a former primary for this time before they make it a replica. */
const DEMOTE_AFTER_MS = 8_000;

/** Starts a sentinel on each of `members`, to monitor `nodes`. The first node is the primary. */
export function startSentinels(members: readonly MonitoredServer[], nodes: readonly ReplicatingNode[]): SentinelGroup {
  const { time } = nodes[0]!.server.process;
  const orchestrator = time.current;
  const listeners = new Set<(failover: Failover) => void>();
  let newest = nodes[0]!;
  const group: Group = {
    nodes,
    sentinels: [],
    downAfterMs: DEFAULT_DETECTION_MS,
    known: new Map(),
    onPromotion(primary, former) {
      newest = primary;
      const failover = { atNs: BigInt(time.nowNs), node: primary.server.name, former: former.server.name };
      for (const listener of listeners) time.at(time.nowNs, () => listener(failover), orchestrator);
    },
  };
  group.sentinels = members.map((member) => new Sentinel(member, group));
  for (const member of [...nodes, ...group.sentinels]) group.known.set(member, { epoch: 0, primary: newest });
  return {
    primaryName: PRIMARY_NAME,
    sentinels: members.map(({ server, port }) => ({
      name: server.name,
      host: HOST,
      port,
      server: ownedServer(server),
    })),
    primary: async () => nodes.indexOf(newest),
    async setDetectionTime(ms) {
      group.downAfterMs = ms;
    },
    async onFailover(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}

class Sentinel implements MonitoredServer {
  readonly server: SimulatedServer;
  readonly port: number;
  private readonly group: Group;
  /** For each monitored server: when it last answered a ping, and since when it has been up. */
  private readonly answers = new Map<MonitoredServer, { lastMs: number; sinceMs: number }>();

  constructor({ server, port }: MonitoredServer, group: Group) {
    this.server = server;
    this.port = port;
    this.group = group;
    const { model, process } = server;
    model.serverCommands = { ...model.serverCommands, sentinel: { arity: -2, run: ({ args }) => this.answer(args) } };
    const watchAll = () => {
      for (const member of [...group.nodes, ...this.others]) void this.watch(member);
    };
    process.time.at(process.time.nowNs, watchAll, process);
  }

  private get others(): Sentinel[] {
    return this.group.sentinels.filter((sentinel) => sentinel !== this);
  }

  private get configuration(): Configuration {
    return this.group.known.get(this)!;
  }

  private isDown(member: MonitoredServer): boolean {
    return performance.now() - this.answers.get(member)!.lastMs > PING_EVERY_MS + this.group.downAfterMs;
  }

  private async watch(member: MonitoredServer): Promise<void> {
    const link = connectServers(member.port, RECONNECT_MS);
    const answered = { lastMs: performance.now(), sinceMs: performance.now() };
    this.answers.set(member, answered);
    for (; ; await sleep(PING_EVERY_MS)) {
      if (!/PONG|LOADING/.test(await link.ping().catch(String))) continue;
      if (this.isDown(member)) answered.sinceMs = performance.now();
      answered.lastMs = performance.now();
      this.tell(this, this.group.known.get(member)!);
      this.tell(member, this.configuration);
      if (member instanceof ReplicatingNode) this.giveRole(member, answered.lastMs - answered.sinceMs);
    }
  }

  private tell(member: MonitoredServer, next: Configuration): void {
    const { epoch, primary } = this.group.known.get(member)!;
    if (next.epoch <= epoch) return;
    this.group.known.set(member, next);
    if (!(member instanceof Sentinel)) return;
    const message = [PRIMARY_NAME, HOST, primary.port, HOST, next.primary.port].join(" ");
    member.server.model.announce("+switch-master", message);
  }

  /**
   * Reconfigures a node that has just answered a ping: promotes it if the primary is down, or else makes it follow the
   * current primary.
   */
  private giveRole(node: ReplicatingNode, upForMs: number): void {
    const { primary } = this.configuration;
    if (node === primary) return;
    if (this.isDown(primary)) this.promoteIfAgreed(node);
    else if (node.primary ? node.primary !== primary : upForMs > DEMOTE_AFTER_MS) changeRole(node, primary);
  }

  private promoteIfAgreed(node: ReplicatingNode): void {
    const { epoch, primary } = this.configuration;
    const agrees = (other: Sentinel) => other.configuration.epoch === epoch && other.isDown(primary);
    const voters = [this, ...this.others.filter((other) => !this.isDown(other) && agrees(other))];
    const replicas = this.group.nodes.filter((each) => each.primary === primary && !this.isDown(each));
    const [best] = replicas.sort((a, b) => b.offset - a.offset);
    if (voters.length < QUORUM || node !== best) return;
    changeRole(node, undefined);
    for (const member of [node, ...voters]) this.tell(member, { epoch: epoch + 1, primary: node });
    this.group.onPromotion(node, primary);
  }

  /** The subcommands of SENTINEL that ioredis and node-redis send. */
  private answer([, subcommand = "", name]: readonly string[]): Reply {
    const { primary } = this.configuration;
    const describe = (role: string) => (member: MonitoredServer) => {
      const flags = this.isDown(member) ? `s_down,${role}` : role;
      return new MapReply(["ip", HOST, "port", String(member.port), "flags", flags]);
    };
    switch (subcommand.toLowerCase()) {
      case "get-master-addr-by-name":
        return name === PRIMARY_NAME ? [HOST, String(primary.port)] : NULL_ARRAY;
      case "master":
        return describe("master")(primary);
      case "sentinels":
        return this.others.map(describe("sentinel"));
      case "replicas":
      case "slaves":
        return this.group.nodes.filter((node) => node !== primary).map(describe("slave"));
      default:
        throw new NotSimulatedError(`SENTINEL ${subcommand?.toUpperCase()}`);
    }
  }
}

/** Promotes or demotes a node, and disconnects its clients so that they ask Sentinel for the primary again. */
function changeRole(node: ReplicatingNode, primary: ReplicatingNode | undefined): void {
  node.follow(primary);
  node.server.model.disconnectClients();
}
