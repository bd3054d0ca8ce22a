import { expect, test } from "vitest";
import {
  coversFinding,
  describeFindingKey,
  pickFindingKey,
  uniqueFaultNames,
} from "../../harness/verdict/finding-key.ts";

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
])(
  "a known finding covers a new one with the same property, the same kind if it names one, and all its faults (%j and %j: %s)",
  (known, found, expected) => {
    expect(coversFinding({ property: "p", ...known }, { property: "p", ...found })).toBe(expected);
  },
);

test.each([
  ["DIVERGED", "LATE-JOINER", "upload", true],
  ["LATE-JOINER", "DIVERGED", "upload", true],
  ["DIVERGED", "LATE-JOINER", "download", false],
  ["DIVERGED", "LATE-JOINER", undefined, false],
  ["CONCURRENT-LOSS", "DIVERGED", "upload", false],
])(
  "a known CRDT failure covers one from a related check only if syncing got stuck at the same stage (known %s, found %s, stage %s: %s)",
  (known, found, stage, expected) => {
    const keyOf = (oracle) => ({ property: oracle, kind: `${oracle}: title`, stage, causes: ["add()"], faults: [] });
    expect(coversFinding(keyOf(known), keyOf(found))).toBe(expected);
  },
);

test("uniqueFaultNames sorts fault names and removes duplicates", () => {
  expect(uniqueFaultNames([{ name: "b" }, { name: "a" }, { name: "b" }])).toEqual(["a", "b"]);
});

test("the key that identifies a finding across runs omits fields that vary between runs, such as its message", () => {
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
