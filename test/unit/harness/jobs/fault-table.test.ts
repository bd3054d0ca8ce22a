import { expect, test } from "vitest";
import { chooseFaults } from "../../../../harness/jobs/virtual/faults.ts";

test("selecting the fault refuse gives its virtual-time equivalent, redis-kill", () => {
  expect(chooseFaults(["refuse"], [])).toEqual(["redis-kill"]);
});

test("a virtual-time search injects managed-failover only if the user selects it", () => {
  expect(chooseFaults([], [])).not.toContain("managed-failover");
  expect(chooseFaults(["managed-failover"], [])).toEqual(["managed-failover"]);
});
