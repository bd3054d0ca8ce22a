import type { TopologyName } from "../../contracts/fault.ts";
import { arrangeReplication, waitForReplicaSync } from "../node-handle.ts";
import { startCluster } from "./cluster.ts";
import { startSentinel } from "./sentinel.ts";
import {
  firstUnplannedExit,
  type RunningTopology,
  revive,
  type StartTopology,
  serversOf,
  startNodes,
  stopAll,
  type TopologyContext,
} from "./topology.ts";

const startSingle: StartTopology = (context) => startIndependent(context, 1);

/** Starts the independent servers for Redlock, five by default. */
const startRedlock: StartTopology = (context) => startIndependent(context, context.nodes ?? 5);

/** Starts a primary, `node:1`, with one replica by default. There is no automatic failover. */
const startReplicated: StartTopology = async (context) => {
  const nodes = await startNodes(context, context.nodes ?? 2);
  const servers = serversOf(nodes);
  const [primary, ...replicas] = nodes;
  if (!primary?.server) throw new Error("A replicated topology needs at least one node.");
  const { server } = primary;
  try {
    await arrangeReplication(primary, replicas);
  } catch (error) {
    await stopAll(servers);
    throw error;
  }
  return {
    nodes,
    clientNodes: [primary],
    async reset() {
      await Promise.all(servers.map(revive));
      await arrangeReplication(primary, replicas);
      await server.flush();
      await waitForReplicaSync(primary, replicas);
    },
    unplannedExit: firstUnplannedExit(servers),
    stop: () => stopAll(servers),
  };
};

/** The function that starts each topology. `shapes.ts` lists their node counts. */
export const startTopology: Readonly<Record<Exclude<TopologyName, "external">, StartTopology>> = {
  single: startSingle,
  replicated: startReplicated,
  sentinel: startSentinel,
  redlock: startRedlock,
  cluster: startCluster,
};

/** Starts standalone servers without replication. */
async function startIndependent(context: TopologyContext, count: number): Promise<RunningTopology> {
  const nodes = await startNodes(context, count);
  const servers = serversOf(nodes);
  return {
    nodes,
    clientNodes: nodes,
    async reset() {
      await Promise.all(
        servers.map(async (server) => {
          await revive(server);
          await server.flush();
        }),
      );
    },
    unplannedExit: firstUnplannedExit(servers),
    stop: () => stopAll(servers),
  };
}
