import { expect, test } from "vitest";
import { validityMs } from "../../../workloads/locks/quorum.ts";

test("Redlock's validity is the TTL minus the elapsed time, 1% of the TTL and 2 ms", () => {
  expect(validityMs(15_000, 0)).toBe(14_848);
  expect(validityMs(15_000, 50)).toBe(14_798);
  expect(validityMs(300, 100)).toBe(195);
});

test("Redlock's validity is zero or negative if acquiring uses up the TTL minus the drift allowance", () => {
  expect(validityMs(300, 295)).toBe(0);
  expect(validityMs(300, 400)).toBe(-105);
});
