import { expect, test } from "vitest";
import { listFaultsOnSubscribers } from "../../harness/jobs/outages/subscriber-nodes.ts";

test.each([
  [[0, 0, 0, 0, 0, 0], [1], []],
  [[3, 0, 0, 0, 0, 0], [], [1]],
  [[0, 1, 1, 0, 1, 0], [], [2, 3]],
  [[0, 0, 0, 2, 0, 1], [2], [4, 6]],
])(
  "Redis Cluster faults take down each shard's node with the most subscribers (subscribers per node %j: brief failover of %j, outage of %j)",
  async (counts, returning, down) => {
    const nodes = counts.map((count, index) => ({
      name: `node:${index + 1}`,
      admin: { call: () => "id=1\n".repeat(count) },
    }));
    const cluster = { primaries: nodes.slice(0, 3), partnerOf: (name) => nodes[Number(name.at(-1)) + 2] };
    const { brief, lasting } = await listFaultsOnSubscribers(cluster);
    const targets = (faults) => faults.map((text) => Number(/node:(\d)/.exec(text)[1]));
    expect([targets(brief), targets(lasting)]).toEqual([returning, down]);
  },
);
