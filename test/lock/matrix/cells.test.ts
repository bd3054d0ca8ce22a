import { describe, expect, test } from "vitest";
import { listMatrixCells } from "../../../harness/lock/matrix/cells.ts";
import { lockOf, scenarioOf } from "./matrix-under-test.ts";

const locks = [lockOf("a"), lockOf("b", { missing: "it needs c" }), lockOf("d(x=1)")];
const scenarios = [
  scenarioOf("one"),
  scenarioOf("two", { notApplicable: ({ name }) => (name === "a" ? "it is not for a" : undefined) }),
];
const shape = { locks, scenarios, repeat: 2, seed: 1 };

describe("the cells of a matrix", () => {
  test("the lock-scenario tests of harness matrix include each applicable combination once per repetition, with ids that are valid folder names", () => {
    expect(listMatrixCells(shape).map(({ id }) => id)).toEqual([
      "a~one~1",
      "a~one~2",
      "d-x-1-~one~1",
      "d-x-1-~one~2",
      "d-x-1-~two~1",
      "d-x-1-~two~2",
    ]);
  });

  test("the lock-scenario tests of harness matrix give every lock the same seed in a scenario, and each repetition another", () => {
    const [first, second, other] = listMatrixCells(shape);
    expect(other?.seed).toBe(first?.seed);
    expect(second?.seed).not.toBe(first?.seed);
    expect(listMatrixCells({ ...shape, seed: 2 })[0]?.seed).not.toBe(first?.seed);
  });

  test("the lock-scenario tests of harness matrix keep their seeds when selected individually", () => {
    const alone = listMatrixCells({ ...shape, locks: [locks[2]!], scenarios: [scenarios[1]!], repeat: 1 });
    expect(alone.map(({ seed }) => seed)).toEqual([listMatrixCells(shape)[4]?.seed]);
  });

  test("the lock-scenario tests of harness matrix are split into disjoint shards that cover the whole matrix", () => {
    const parts = [0, 1, 2].map((index) =>
      listMatrixCells({ ...shape, shard: { index, count: 3 } }).map(({ id }) => id),
    );
    expect(parts.flat().sort()).toEqual(
      listMatrixCells(shape)
        .map(({ id }) => id)
        .sort(),
    );
    expect(parts.map((part) => part.length)).toEqual([2, 2, 2]);
  });

  test("two locks whose names give the same folder name get separate result folders", () => {
    const ids = listMatrixCells({ ...shape, locks: [lockOf("m(a=1)"), lockOf("m(a:1)")], repeat: 1 }).map(
      ({ id }) => id,
    );
    expect(new Set(ids).size).toBe(4);
  });
});
