import { expect, test } from "vitest";
import { listFaultsOnSubscribers } from "../../../../harness/app/real/subscriber-nodes.ts";

test.each([
  [[0, 0, 0, 0, 0, 0], [1], []],
  [[0, 1, 1, 0, 1, 0], [2, 3], []],
  [[0, 0, 0, 2, 0, 1], [2], [4, 6]],
])(
  "with the subscriber counts %j per Redis Cluster node, the primaries %j are failed over and the replicas %j are killed",
  async (counts, primaries, replicas) => {
    const nodes = counts.map((count, index) => ({
      name: `node:${index + 1}`,
      admin: { call: () => "id=1\n".repeat(count) },
    }));
    const cluster = { primaries: nodes.slice(0, 3), partnerOf: (name) => nodes[Number(name.at(-1)) + 2] };
    const { failovers, kills } = await listFaultsOnSubscribers(cluster);
    const targets = (faults) => faults.map((text) => Number(/node:(\d)/.exec(text)[1]));
    expect([targets(failovers), targets(kills)]).toEqual([primaries, replicas]);
  },
);
