import { expect, test } from "vitest";
import { chooseFaults } from "../../../../harness/app/virtual/faults.ts";

test("a user who names the redis-kill of a report is led to the outage", () => {
  expect(chooseFaults(["refuse"], [])).toEqual(["redis-kill"]);
});

test("the search has a rare fault only by its name", () => {
  expect(chooseFaults([], [])).not.toContain("managed-failover");
  expect(chooseFaults(["managed-failover"], [])).toEqual(["managed-failover"]);
});
