import { expect, test } from "vitest";
import { homeOfKey } from "../../../../workloads/crdts/policies/home-region.ts";

test("homeOfKey assigns keys to home regions deterministically, and spreads them over all regions", () => {
  const regions = ["cai", "fra", "iad"];
  const homes = Array.from({ length: 300 }, (_, index) => homeOfKey(`user-${index}@example.com`, regions));
  for (const region of regions) expect(homes.filter((home) => home === region).length).toBeGreaterThan(50);
  expect(homeOfKey("", regions)).toBe(homeOfKey("", [...regions]));
  expect(() => homeOfKey("x", [])).toThrow(TypeError);
});
