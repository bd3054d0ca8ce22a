import { expect, test } from "vitest";
import { propertyTableOf } from "../../../../reports/summary/properties.ts";

test("the line under the properties counts all schedules, also those that did not test the first property", () => {
  const properties = [
    { name: "mutual exclusion", state: "held", tested: { schedules: 78, "contested acquires": 1245 } },
    { name: "ownership", state: "held", tested: { schedules: 75, grants: 591 } },
    { name: "no crash", state: "held", tested: { schedules: 79, workers: 233 } },
  ];
  expect(propertyTableOf({ properties, findings: [] }).groups[0].tested).toBe("79 schedules, 1,245 contested acquires");
});
