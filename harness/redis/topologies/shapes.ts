import type { TopologyName } from "../../contracts/fault.ts";

export interface TopologyShape {
  name: Exclude<TopologyName, "external">;
  summary: string;
  /** The number of Redis servers, including replicas: `node:1`, `node:2`, ... */
  nodes: number;
  sentinels: number;
  /** How many nodes a client connects to: all nodes of a quorum, or only the primary. */
  clientNodes: number;
}

/** The topologies that a run can start by itself. */
export const topologies: readonly TopologyShape[] = [
  { name: "single", summary: "One Redis server", nodes: 1, sentinels: 0, clientNodes: 1 },
  { name: "replicated", summary: "A primary (node:1) and a replica", nodes: 2, sentinels: 0, clientNodes: 1 },
  { name: "sentinel", summary: "A primary, two replicas and three sentinels", nodes: 3, sentinels: 3, clientNodes: 1 },
  { name: "redlock", summary: "Five independent servers", nodes: 5, sentinels: 0, clientNodes: 5 },
  {
    name: "cluster",
    summary: "A Redis Cluster of three primaries and three replicas",
    nodes: 6,
    sentinels: 0,
    clientNodes: 1,
  },
];

export const topologyNames = ["single", "replicated", "sentinel", "redlock", "cluster"] as const;

export const topologyNamed = (name: string): TopologyShape | undefined =>
  topologies.find((topology) => topology.name === name);
