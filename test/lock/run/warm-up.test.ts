import { expect, test } from "vitest";
import { isSteady } from "../../../harness/lock/run/warm-up.ts";

test.each([
  [[25, 29, 36, 49, 54], false],
  [[22, 30, 35, 46, 46], false],
  [[22, 30, 46, 46, 47], true],
  [[40, 40], false],
  [[40, 40, 40], true],
])("a warm-up with the rates %j is over: %s", (rates, expected) => {
  expect(isSteady(rates)).toBe(expected);
});
