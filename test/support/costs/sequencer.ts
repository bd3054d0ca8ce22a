import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { expectedWallS, readCosts } from "./costs.ts";

/** Gives each item, the costliest first, to the shard that has the least work so far. */
export function dealToShards<Item>(costs: ReadonlyMap<Item, number>, count: number): Item[][] {
  const shards = Array.from({ length: count }, () => ({ items: [] as Item[], total: 0 }));
  for (const [item, cost] of [...costs].sort(([, a], [, b]) => b - a)) {
    const lightest = shards.reduce((a, b) => (b.total < a.total ? b : a));
    lightest.items.push(item);
    lightest.total += cost;
  }
  return shards.map(({ items }) => items);
}

/** In the order of their names, so that every machine breaks ties alike. */
function costsOf(files: readonly TestSpecification[]): Map<TestSpecification, number> {
  const costs = readCosts();
  return new Map(
    files
      .toSorted((a, b) => (a.moduleId < b.moduleId ? -1 : 1))
      .map((file) => [file, expectedWallS(relative(".", file.moduleId), costs)]),
  );
}

export class ByCost extends BaseSequencer {
  override async shard(files: TestSpecification[]): Promise<TestSpecification[]> {
    const { index, count } = this.ctx.config.shard!;
    return dealToShards(costsOf(files), count)[index - 1];
  }

  /**
   * The longest files begin first, so that none still runs alone when all others are done. Files that share a process
   * stay together, because Vitest ends that process if the next file cannot use it.
   */
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const shares = ({ project }: TestSpecification) => Number(!project.config.isolate);
    return [...costsOf(files)]
      .sort(([a, costOfA], [b, costOfB]) => shares(a) - shares(b) || costOfB - costOfA)
      .map(([file]) => file);
  }
}
