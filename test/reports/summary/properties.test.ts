import { expect, test } from "vitest";
import { propertyTableOf } from "../../../reports/summary/properties.ts";

test("a report's count of tested schedules is the highest count of any property, not that of the first property", () => {
  const properties = [
    { name: "mutual exclusion", state: "held", tested: { schedules: 78, "contested acquires": 1245 } },
    { name: "ownership", state: "held", tested: { schedules: 75, grants: 591 } },
    { name: "no crash", state: "held", tested: { schedules: 79, workers: 233 } },
  ];
  expect(propertyTableOf({ properties, findings: [] }).groups[0].tested).toBe("79 schedules, 1,245 contested acquires");
});

test.each([[["a"]], [["a", "b"]]])(
  "an interrupted run's property table has a 'not tested' row, so that it does not look like a pass (locks %j)",
  (arms) => {
    const properties = arms.map((arm) => ({ arm, name: "jobs", state: "held", tested: { jobs: 3 } }));
    const listRows = (status) =>
      propertyTableOf({ status, properties, findings: [] }).groups.map(({ rows }) =>
        rows.map(({ name, state }) => `${name}: ${state}`),
      );
    expect(listRows("passed")).toEqual(arms.map(() => ["jobs: held"]));
    expect(listRows("interrupted").flat()).toEqual([
      ...arms.map(() => "jobs: held"),
      "the rest of the run: not tested",
    ]);
  },
);

test("reports display the stored property name 'calm run' as 'sequential baseline'", () => {
  const properties = [{ name: "calm run", state: "held", tested: { "calm runs": 2 } }];
  expect(propertyTableOf({ status: "passed", findings: [], properties }).groups).toMatchObject([
    { rows: [{ name: "sequential baseline" }], tested: "2 sequential baselines" },
  ]);
});
