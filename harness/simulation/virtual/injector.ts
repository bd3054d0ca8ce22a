import { sourceAddress } from "../../faults/proxy/sources.ts";
import { namePostgresNode } from "../../postgres/faults.ts";
import { injectFaults } from "../scene/injection.ts";
import { SimulatedProxy } from "../servers/proxy.ts";
import { simulatedFault } from "../servers/server-faults.ts";
import { topologyOf } from "../servers/world.ts";
import { VirtualProcess } from "../time/virtual-time.ts";
import type { VirtualStage } from "./stage.ts";

/**
 * Puts the fault proxy between the processes and their servers, so that `sim.inject` has every fault of the fault
 * language.
 */
export async function addInjector(stage: VirtualStage): Promise<void> {
  const { time, network, servers, scene } = stage;
  const proxy = new SimulatedProxy(new VirtualProcess("proxy", time), scene.seed);
  const topology = await topologyOf(servers, [], servers.length, proxy);
  const { nodes } = topology;
  const target = { nodes, topology, network: proxy, definitionOf: (name: string) => simulatedFault(name, servers) };
  const ports = nodes.map(({ address }) => address.port);
  if (stage.postgres) {
    const port = network.freePort();
    stage.listenForTunnel(port);
    ports.push((await proxy.addNode(namePostgresNode(nodes.length), port)).port);
  }
  stage.injector = {
    ports,
    accept(client, from, server) {
      // The proxy identifies clients by source address, so connect from the address of process number `from`.
      const process = new VirtualProcess("link", time, sourceAddress(`client:${from}`));
      return network.listeners.get(ports[server]!)?.accept({ ...client, process });
    },
    inject: (faults, workers) => injectFaults(faults, workers, target, scene),
  };
}
