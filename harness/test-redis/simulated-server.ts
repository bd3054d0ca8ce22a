import type { PlannedFault } from "../contracts/fault.ts";
import type { FaultDefinition, Injection } from "../faults/fault.ts";
import type { ServerFaultName } from "../faults/registry.ts";
import type { NodeNetwork } from "../redis/node-handle.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import type { Login } from "../simulation/redis/commands/server.ts";
import { type ServedModel, serveModel } from "../simulation/redis/serve.ts";
import type { Servers } from "./servers.ts";

const NAME = "node:1";
const VERSION = "7.0.15";

const keepsData = ({ parameters }: PlannedFault) => ({ keepData: parameters.emptied === "no" });

/** The faults of servers that the model can do. `as on a real server`: it needs only what the model has, too. */
const injections: Partial<
  Record<ServerFaultName, "as on a real server" | ((served: ServedModel, fault: PlannedFault) => Promise<Injection>)>
> = {
  "redis-pause": "as on a real server",
  "redis-client-pause": "as on a real server",
  "redis-flush": "as on a real server",
  "redis-script-flush": "as on a real server",
  "redis-clock": "as on a real server",
  "redis-oom": "as on a real server",
  "redis-read-only": "as on a real server",
  "redis-maxclients": "as on a real server",
  async "redis-kill"(served, fault) {
    await served.stop();
    return { heal: async () => served.start(keepsData(fault)) };
  },
  async "redis-restart"(served, fault) {
    await served.restart(keepsData(fault));
    return {};
  },
};

export const MODEL_FAULTS: readonly string[] = Object.keys(injections);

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
      const inject = fault.group === "redis" ? injections[fault.name as ServerFaultName] : "as on a real server";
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
