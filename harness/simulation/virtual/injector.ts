import { Redis } from "ioredis";
import { sourceAddress } from "../../faults/proxy/sources.ts";
import { SimulatedProxy } from "../proxy.ts";
import { injectFaults } from "../scene/injection.ts";
import { simulatedFault } from "../server-faults.ts";
import { SimulatedNode } from "../servers.ts";
import { VirtualProcess } from "../virtual-time.ts";
import type { VirtualStage } from "./stage.ts";

/** Puts the fault proxy between the processes and Redis, so that `sim.inject` has every fault of the fault language. */
export async function addInjector(stage: VirtualStage): Promise<void> {
  const { time, network, server, scene } = stage;
  const proxy = new SimulatedProxy(new VirtualProcess("proxy", time), scene.seed);
  const { port } = await proxy.addNode(server.name, server.port);
  const connectAdmin = () => new Redis({ port: server.port, maxRetriesPerRequest: null }).on("error", () => {});
  const nodes = [new SimulatedNode(server, port, connectAdmin)];
  const topology = {
    nodes,
    clientNodes: nodes,
    unplannedExit: new Promise<never>(() => {}),
    async reset() {},
    async stop() {},
  };
  const target = { nodes, topology, network: proxy, definitionOf: (name: string) => simulatedFault(name, [server]) };
  stage.injector = {
    accept(client, from) {
      // The proxy knows a process by its address.
      const process = new VirtualProcess("link", time, sourceAddress(`client:${from}`));
      return network.listeners.get(port)?.accept({ ...client, process });
    },
    inject: (faults, workers) => injectFaults(faults, workers, target, scene),
  };
}
