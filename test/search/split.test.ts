import { expect, test } from "vitest";
import { countShardSchedules } from "../../harness/search/split.ts";
import { FaultSearchStrategy } from "../../harness/search/strategy.ts";
import { commandsNamed } from "./fake-runs.ts";

const commands = commandsNamed("get", "set", "del", "incr", "get", "set");
const variants = [{ name: "reset" }, { name: "worker-kill" }, { name: "worker-stop", ms: 1_000 }];
const shardsOf = (count) => Array.from({ length: count }, (_, index) => ({ index, count }));

function runUntil(strategy, isOver) {
  const ran = [];
  while (!isOver()) {
    const schedule = strategy.next();
    strategy.learn(schedule, []);
    ran.push(JSON.stringify(schedule));
  }
  return ran;
}

function runFirstPass(shard) {
  const strategy = new FaultSearchStrategy(1, commands, variants, false, shard);
  return runUntil(strategy, () => strategy.isFirstPassOver);
}

test.each([2, 4, 5, 20])(
  "each of a search's initial single-fault schedules runs in exactly one of %i shards",
  (count) => {
    const parts = shardsOf(count).map(runFirstPass);
    expect(runFirstPass()).toHaveLength(12);
    expect(parts.flat().sort()).toEqual(runFirstPass().sort());
    expect(Math.max(...parts.map((part) => part.length))).toBeLessThanOrEqual(Math.ceil(12 / count));
  },
);

test("the shards of a split search together test every command with every fault", () => {
  const ran = shardsOf(4).flatMap((shard) => {
    const strategy = new FaultSearchStrategy(1, commands, variants, false, shard);
    return runUntil(strategy, () => strategy.left.commandsLeft.length === 0);
  });
  for (const { at } of commands)
    for (const variant of variants) expect(ran).toContain(JSON.stringify({ seed: 1, faults: [{ at, ...variant }] }));
});

test("a search's schedule count is divided among its shards, and each shard gets at least the fault-free schedule", () => {
  expect(shardsOf(4).map((shard) => countShardSchedules(10, shard))).toEqual([3, 3, 2, 2]);
  expect(shardsOf(3).map((shard) => countShardSchedules(1, shard))).toEqual([1, 1, 1]);
});
