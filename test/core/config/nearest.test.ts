import { expect, test } from "vitest";
import { didYouMean, nearestName } from "../../../harness/core/config/nearest.ts";

const names = ["redis-pause", "worker-stop", "worker-clock", "jitter"];

test.each([
  ["redis-puase", "redis-pause"],
  ["jiter", "jitter"],
  ["Jitter", "jitter"],
  ["redis", "redis-pause"],
  ["worker-stopp", "worker-stop"],
])("for the typo %s, nearestName suggests %s", (written, meant) => {
  expect(nearestName(written, names)).toBe(meant);
});

test("nearestName suggests no correction for a typo if no name is similar", () => {
  expect(nearestName("xyz", names)).toBeUndefined();
});

test("didYouMean suggests the nearest name, or else lists all names", () => {
  expect(didYouMean("jiter", names)).toBe(' Did you mean "jitter"?');
  expect(didYouMean("xyz", ["a1", "b2"])).toBe(" There is: a1, b2.");
  expect(didYouMean("xyz", [])).toBe("");
});

test("didYouMean suggests the names that contain a word", () => {
  expect(didYouMean("lww", ["or-set", "lww-register", "row-lww"])).toBe(" Did you mean one of lww-register, row-lww?");
});
