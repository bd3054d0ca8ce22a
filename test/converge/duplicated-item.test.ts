import { expect, test } from "vitest";
import { findDuplicatedItem } from "../../harness/converge/replicas/duplicated-item.ts";

const card = { id: "v1", done: false };

test("an item that two moves left twice in one list, or in two lists, is found", () => {
  const moved = ["v2", "v1"];
  expect(findDuplicatedItem(["v2", "v2", "v1"], [moved, moved], [["v1", "v2"], moved])).toBe("v2");
  const [doing, done] = [
    { doing: [card], done: [] },
    { doing: [], done: [card] },
  ];
  expect(findDuplicatedItem({ doing: [card], done: [card] }, [doing, done], [doing, done])).toEqual(card);
});

test("a conflict copy of a row is not a duplicate of the row's items", () => {
  const note = (priority: number) => ({ priority, tags: ["v1"] });
  expect(findDuplicatedItem([note(1), note(2)], [[note(1)], [note(2)]], [[note(0)]])).toBeUndefined();
});

test("two versions of a list in a multi-value register are not duplicates", () => {
  const [one, other] = [
    ["v2", "v1", "v3"],
    ["v3", "v1", "v2"],
  ];
  expect(findDuplicatedItem([one, other], [[one], [other]], [[["v1", "v2", "v3"]]])).toBeUndefined();
});

test("two toggles that cancel each other only in sequence leave no duplicate", () => {
  const [off, on] = [
    { cards: ["v1"], starred: [] },
    { cards: ["v1"], starred: ["v1"] },
  ];
  expect(findDuplicatedItem(on, [off, off], [off, on, on])).toBeUndefined();
});
