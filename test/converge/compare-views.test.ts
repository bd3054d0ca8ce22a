import { expect, test } from "vitest";
import { differsFromAll } from "../../harness/converge/replicas/compare-views.ts";

const row = (text, at) => ({ text, at });

test.each([
  ["a time", row("a", 3), [row("a", 1), row("a", 2)], false],
  ["a text beside a time", row("b", 3), [row("a", 1), row("a", 2)], true],
  ["a random key", { z: "a" }, [{ x: "a" }, { y: "a" }], false],
  ["a text under a random key", { z: "b" }, [{ x: "a" }, { y: "a" }], true],
  ["a further key", { ...row("a", 3), more: 1 }, [row("a", 1), row("a", 2)], true],
  ["a row that may have expired", [row("a", 3)], [[row("a", 1), row("b", 1)], []], false],
  ["the order of rows with times", [row("b", 3), row("a", 4)], [1, 2].map((at) => [row("a", at), row("b", at)]), false],
  ["a row twice", [row("a", 3), row("a", 4)], [1, 2].map((at) => [row("a", at), row("b", at)]), true],
  ["the order of a plain list", ["b", "a"], [1, 2].map(() => ["a", "b"]), true],
])(
  "comparing a replica's state with sequential runs ignores only what also varies between those runs: %s",
  (_, view, samples, expected) => {
    expect(differsFromAll(view, samples)).toBe(expected);
  },
);
