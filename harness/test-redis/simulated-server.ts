import type { FaultDefinition } from "../faults/fault.ts";
import { serverFaults } from "../faults/registry.ts";
import type { NodeNetwork } from "../redis/node-handle.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import type { Login } from "../simulation/redis/commands/server.ts";
import { type ServedModel, serveModel } from "../simulation/redis/serve.ts";
import type { Servers } from "./servers.ts";

const NAME = "node:1";
const VERSION = "7.0.15";

/** The server faults that the model supports. */
export const MODEL_FAULTS: readonly string[] = serverFaults
  .filter((fault) => fault.inServedModel)
  .map(({ name }) => name);

/** The model of Redis on a port of this process, with the real clock. */
export async function startSimulatedServer(
  network: NodeNetwork,
  login: Login | undefined,
  onGap: (what: string) => void,
): Promise<Servers> {
  const served = await serveModel({ login, onGap: ({ what }) => onGap(what) });
  const address = await network.addNode({ name: NAME, upstream: { host: served.host, port: served.port } });
  let topology: Promise<RunningTopology> | undefined;
  return {
    kind: "simulated",
    version: VERSION,
    addresses: [address],
    topology: () => (topology ??= topologyOf(served, address, login)),
    definitionOf(fault): FaultDefinition | undefined {
      if (fault.group !== "redis") return fault;
      const inject = "inServedModel" in fault ? fault.inServedModel : undefined;
      if (typeof inject === "function") return { ...fault, inject: (_, planned) => inject(served, planned) };
      return inject && fault;
    },
    gaps: served.gaps,
    restoreSettings: async () => served.model.resetSettings(),
    async close() {
      await (await topology)?.stop();
      await served.close();
    },
  };
}

async function topologyOf(
  served: ServedModel,
  address: { host: string; port: number },
  login: Login | undefined,
): Promise<RunningTopology> {
  const { adminClient } = await import("../redis/admin-client.ts");
  const direct = { host: served.host, port: served.port, db: 0 };
  const admin = adminClient({ ...direct, ...login, lazyConnect: true });
  const node = {
    name: NAME,
    owned: true,
    version: VERSION,
    direct,
    address: { ...address, db: 0 },
    admin,
    pause: async () => served.pause(),
    resume: async () => served.resume(),
  };
  return {
    nodes: [node],
    clientNodes: [node],
    async reset() {
      await admin.flushall();
      await admin.script("FLUSH");
    },
    unplannedExit: new Promise(() => {}),
    stop: async () => admin.disconnect(),
  };
}
