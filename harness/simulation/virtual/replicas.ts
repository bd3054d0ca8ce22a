import { remembered } from "../../core/remembered.ts";
import { ReplicatingNode } from "../replication.ts";
import type { VirtualStage } from "./stage.ts";

/** Makes the declared replicas follow their primaries. */
export function addReplicas({ layout, servers, replicating }: VirtualStage): void {
  const join = (index: number, primary?: ReplicatingNode) =>
    remembered(replicating, index, () => new ReplicatingNode(servers[index]!, servers[index]!.port, primary));
  for (const [index, { primary }] of layout.servers.entries()) if (primary !== undefined) join(index, join(primary));
}
