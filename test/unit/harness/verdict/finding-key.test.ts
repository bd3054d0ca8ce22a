import { expect, test } from "vitest";
import {
  coversFinding,
  describeFindingKey,
  pickFindingKey,
  uniqueFaultNames,
} from "../../../../harness/verdict/finding-key.ts";

test.each([
  [{}, {}, true],
  [{}, { property: "q" }, false],
  [{}, { kind: "k" }, true],
  [{ kind: "k" }, { kind: "k" }, true],
  [{ kind: "k" }, { kind: "l" }, false],
  [{ kind: "k" }, {}, false],
  [{}, { faults: ["a"] }, true],
  [{ faults: [] }, { faults: ["a"] }, true],
  [{ faults: ["a"] }, { faults: ["b", "a"] }, true],
  [{ faults: ["a", "b"] }, { faults: ["a"] }, false],
  [{ faults: ["a"] }, { faults: [] }, false],
  [{ faults: ["a"] }, {}, false],
])("the known finding %j covers the finding %j: %s", (known, found, expected) => {
  expect(coversFinding({ property: "p", ...known }, { property: "p", ...found })).toBe(expected);
});

test.each([
  ["DIVERGED", "LATE-JOINER", "upload", true],
  ["LATE-JOINER", "DIVERGED", "upload", true],
  ["DIVERGED", "LATE-JOINER", "download", false],
  ["DIVERGED", "LATE-JOINER", undefined, false],
  ["CONCURRENT-LOSS", "DIVERGED", "upload", false],
])("an accepted %s covers a %s whose value also got stuck at the stage %s: %s", (known, found, stage, expected) => {
  const keyOf = (oracle) => ({ property: oracle, kind: `${oracle}: title`, stage, causes: ["add()"], faults: [] });
  expect(coversFinding(keyOf(known), keyOf(found))).toBe(expected);
});

test("fault names are sorted and deduplicated", () => {
  expect(uniqueFaultNames([{ name: "b" }, { name: "a" }, { name: "b" }])).toEqual(["a", "b"]);
});

test("a finding's key omits fields that vary between runs", () => {
  const key = { property: "p", kind: "k", faults: ["a"] };
  expect(pickFindingKey({ ...key, message: "job 7" } as never)).toEqual(key);
});

test.each([
  [{}, '"p"'],
  [{ faults: [] }, '"p" without a fault'],
  [{ kind: "k", faults: ["a", "b"] }, '"p" (k) with a + b'],
])("the finding key %j is described as %s", (key, text) => {
  expect(describeFindingKey({ property: "p", ...key })).toBe(text);
});
