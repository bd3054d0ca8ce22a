import { expect, it } from "vitest";
import { escapePattern } from "../../harness/redis/leftover-keys.ts";

it("escapePattern escapes every Redis glob character", () => {
  expect(escapePattern("holdfast:run1:")).toBe("holdfast:run1:");
  expect(escapePattern("a*b?c[d]e\\f^g-h")).toBe("a\\*b\\?c\\[d\\]e\\\\f\\^g\\-h");
});
