import { sourceAddress } from "../../faults/proxy/sources.ts";
import { SimulatedProxy } from "../proxy.ts";
import { injectFaults } from "../scene/injection.ts";
import { simulatedFault } from "../server-faults.ts";
import { VirtualProcess } from "../virtual-time.ts";
import { topologyOf } from "../world.ts";
import type { VirtualStage } from "./stage.ts";

/** Puts the fault proxy between the processes and Redis, so that `sim.inject` has every fault of the fault language. */
export async function addInjector(stage: VirtualStage): Promise<void> {
  const { time, network, server, scene } = stage;
  const proxy = new SimulatedProxy(new VirtualProcess("proxy", time), scene.seed);
  const topology = await topologyOf([server], [], 1, proxy);
  const { nodes } = topology;
  const { port } = nodes[0]!.address;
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
