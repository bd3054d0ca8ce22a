import type { World } from "../world/world.ts";
import { withAdapterReplicas } from "./adapter-replicas.ts";
import { withApplicationReplicas } from "./application-replicas.ts";
import type { WithReplicas } from "./measured-replicas.ts";

/** The kinds of replicas, which differ in what an action costs. */
export type ReplicaKind = "adapter" | "application" | "library" | "device";

export function classifyReplicas({ adapter: { application } }: World): ReplicaKind {
  if (application === undefined) return "adapter";
  if (application.definition.environment) return "device";
  return application.transfer?.library ? "library" : "application";
}

export function openReplicas(world: World, checkTime: () => void): WithReplicas {
  return (work) => (world.adapter.application ? withApplicationReplicas : withAdapterReplicas)(world, checkTime, work);
}
