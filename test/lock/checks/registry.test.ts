import { expect, test } from "vitest";
import type { Check } from "../../../harness/contracts/check.ts";
import { checkRegistry, lockCheckers } from "../../../harness/lock/checks/registry.ts";
import { judgeLock } from "../../../harness/lock/judge.ts";
import { execution, runOf } from "./hand-written.ts";

test("a check that throws marks only its own property as not tested", () => {
  const broken: Check = {
    name: "broken",
    summary: "Throws",
    classes: {},
    check() {
      throw new Error("boom");
    },
  };
  const overlap = [1, 2].flatMap((worker) => execution({ worker, acquire: [0, 10], release: [20, 21] }));
  const { properties } = judgeLock(runOf(overlap), { checks: [broken] });
  expect(properties).toContainEqual(expect.objectContaining({ name: "mutual exclusion", state: "violated" }));
  expect(properties.at(-1)).toMatchObject({ state: "not tested", message: expect.stringContaining("boom") });
});

test("every kind of finding belongs to a listed check, has a description, and names only existing kinds as its causes", () => {
  const classes = lockCheckers.flatMap((checker) => Object.entries(checker.classes));
  const names = checkRegistry.map(({ name }) => name);
  for (const [tag, { title, why, followsFrom = [] }] of classes) {
    expect(names).toContain(tag.split(": ")[0]);
    expect(`${title}|${why}`).toMatch(/^[A-Z].*[^.]\|[A-Z].*\.$/);
    expect([...names, ...classes.map(([known]) => known)]).toEqual(expect.arrayContaining([...followsFrom]));
  }
});
