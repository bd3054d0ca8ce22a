import { expect, test } from "vitest";
import {
  markIfInconclusive,
  PropertyResultAggregator,
  propertiesOfAbortedSearch,
} from "../../../harness/lock/explore/table.ts";
import { finding, held, notTested, outcomeWith } from "./fake-outcomes.ts";

const schedule = { workers: 2, jobs: [], faults: [], jobsThrow: true, seed: 0 };
const twoHolders = { ...finding("exclusion", "broken promise"), property: "mutual exclusion", message: "Two." };
const stuck = { ...finding("liveness", "no grant"), message: "Stuck." };
const defect = (...findings) => ({ findings, consequences: [] });

function tableOf(outcomes, counts) {
  const table = new PropertyResultAggregator();
  for (const outcome of outcomes) table.add(schedule, outcomeWith(outcome), counts);
  return table;
}
const states = ({ properties }) => properties.map(({ name, state }) => `${name} ${state}`);

test("a property passes a lock search if any schedule tested it, and user-defined properties are listed last", () => {
  const table = tableOf([
    { properties: [held("mine"), notTested("fencing"), notTested("mutual exclusion")] },
    ...[2, 3].map((holds) => ({ properties: [held("mutual exclusion", { holds })] })),
  ]);
  expect(table.result([]).properties).toEqual([
    held("mutual exclusion", { schedules: 2, holds: 5 }),
    notTested("fencing"),
    held("mine", { schedules: 1 }),
  ]);
});

test("a lock search reports unconfirmed violations only if it has confirmed at least one defect in a fresh process", () => {
  const violated = { ...notTested("liveness"), state: "violated" };
  const table = tableOf([
    { findings: [stuck, twoHolders], properties: [violated] },
    { findings: [{ ...stuck, message: "Later." }] },
  ]);
  expect(table.result([])).toEqual({ properties: [], further: [], leftOut: [] });
  const { properties, further } = table.result([defect(twoHolders, finding("fencing", "worker's clock"))]);
  expect(states({ properties })).toEqual(expect.arrayContaining(["mutual exclusion violated", "liveness violated"]));
  expect(properties[0]).toMatchObject({ arm: "my-lock", message: "Two.", findings: ["exclusion: broken promise"] });
  expect(further).toEqual([{ ...stuck, message: "Stuck. Each job threw an error on its first attempt." }]);
});

test.each([{ inherent: true }, { kind: "warning" }])(
  "a warning, or a finding that no lock could prevent, marks no property as violated (%j)",
  (harmless) => {
    const table = tableOf([{ findings: [{ ...stuck, ...harmless }] }]);
    expect(states(table.result([defect(twoHolders, { ...stuck, ...harmless })]))).toEqual([
      "mutual exclusion violated",
    ]);
  },
);

test("a search ignores a violation of a kind that it was told to filter out", () => {
  const table = tableOf([{ findings: [stuck] }], (tag) => tag !== "liveness: no grant");
  expect(table.result([defect(twoHolders)]).further).toEqual([]);
});

test("a search keeps the first example of each failure that no lock can prevent", () => {
  const limits = ["lease", "lease", undefined].map((limit, count) => ({ ...stuck, inherent: true, limit, count }));
  expect([...tableOf([{ findings: [twoHolders, ...limits] }]).limits.values()]).toEqual([limits[0], limits[2]]);
});

test("a lock search lists a property as not applicable only if it applied to none of its schedules", () => {
  const table = tableOf([
    { leftOut: ["fencing: no tokens", "renewal: short jobs"] },
    { leftOut: ["fencing: other"], properties: [held("renewal"), held("mine")] },
  ]);
  expect(table.result([]).leftOut).toEqual(["fencing: no tokens"]);
});

test("an inconclusive search changes passed properties to not tested, and leaves the others unchanged", () => {
  const rows = [held("a"), notTested("b"), { name: "c", state: "violated" }];
  expect(markIfInconclusive(rows, undefined)).toEqual(rows);
  expect(markIfInconclusive(rows, "Unsure.")).toEqual([notTested("a", "Unsure."), rows[1], rows[2]]);
});

test("an aborted search keeps its violations, and marks all other properties as not tested", () => {
  const [first, ...others] = propertiesOfAbortedSearch("my-lock", [defect(twoHolders)], "No GEOADD.");
  expect(first).toMatchObject({ name: "mutual exclusion", state: "violated" });
  expect(others).toContainEqual(notTested("fencing", "No GEOADD."));
  expect(others.every(({ state }) => state === "not tested")).toBe(true);
});
