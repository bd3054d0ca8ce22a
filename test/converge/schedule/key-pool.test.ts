import { expect, test } from "vitest";
import type { Field } from "../../../harness/contracts/crdt-fields.ts";
import { makePool, POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";

const fields: Field[] = [
  { name: "fields", type: "register", conflict: "lww", keys: ["a", "b", "__proto__"] },
  { name: "total", type: "counter" },
  { name: "sets", type: "set", conflict: "add-wins", keys: ["tags"], elements: ["x", "y", "é"] },
];

test("CRDT schedule generation starts with a minimal key set: only the first key and element of each field", () => {
  const { groups, cells } = makePool({ fields }, 0);
  expect(groups.map(({ label }) => label)).toEqual(["fields.a", "total", "sets.tags"]);
  expect(cells.map(({ element }) => element)).toEqual(["", "", "x"]);
});

test("the sets of keys that CRDT schedules draw from are small, and together cover every key and element", () => {
  const pools = Array.from({ length: POOL_COUNT }, (_, number) => makePool({ fields }, number));
  for (const { groups, cells } of pools) {
    expect(groups.length).toBeLessThanOrEqual(4);
    expect(cells.length).toBeLessThanOrEqual(5);
    expect(new Set(groups.map(({ label }) => label)).size).toBe(groups.length);
  }
  const keys = new Set(
    pools.flatMap(({ groups }) => groups.filter(({ field }) => field.name === "fields").map(({ key }) => key)),
  );
  const elements = new Set(pools.flatMap(({ cells }) => cells.map(({ element }) => element)));
  expect(keys).toEqual(new Set(["a", "b", "__proto__"]));
  expect(elements).toEqual(new Set(["", "x", "y", "é"]));
});

test("CRDT schedule generation flags keys such as __proto__ that are unsafe as plain object properties", () => {
  const pools = Array.from({ length: POOL_COUNT }, (_, number) => makePool({ fields }, number));
  for (const { groups } of pools) for (const { key, plainKey } of groups) expect(plainKey).toBe(key !== "__proto__");
});
