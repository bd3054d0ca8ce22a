import { expect, test } from "vitest";
import { commandsOfFaults } from "../../harness/faults/registry.ts";

test.each([
  ["redis-eviction", "CONFIG"],
  ["redis-slow", "CONFIG"],
  ["redis-busy", "CONFIG"],
  ["redis-oom", "CONFIG"],
  ["redis-maxclients", "CONFIG"],
  ["redis-sleep", "DEBUG"],
])("the fault %s declares that it needs the Redis command %s", (name, command) => {
  const needs = commandsOfFaults([{ name }, { name }, { name: "latency" }]);
  expect(needs.map(({ by, words }) => [by, words[0]])).toEqual([[`the fault ${name}`, command]]);
});
