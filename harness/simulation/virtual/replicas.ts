import { ReplicatingNode } from "../servers/replication.ts";
import type { VirtualStage } from "./stage.ts";

/**
 * Makes the declared replicas follow their primaries. With `sim.inject`, their links pass the fault proxy, as on real
 * servers.
 */
export function addReplicas({ layout, servers, replicating, injector }: VirtualStage): void {
  const ports = injector?.ports ?? servers.map(({ port }) => port);
  const join = (index: number, primary?: ReplicatingNode) =>
    replicating.getOrInsertComputed(index, () => new ReplicatingNode(servers[index]!, ports[index]!, primary));
  for (const [index, { primary }] of layout.servers.entries()) if (primary !== undefined) join(index, join(primary));
}
