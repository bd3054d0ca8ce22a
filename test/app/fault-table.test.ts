import { expect, test } from "vitest";
import { COMMAND_FAULTS } from "../../harness/contracts/search-faults.ts";
import { SIMULATED_FAULTS } from "../../harness/jobs/situations.ts";
import { chooseFaults } from "../../harness/jobs/virtual/faults.ts";

test.each(SIMULATED_FAULTS)("--only-faults %s selects the search's fault of that name, and no other", (name) => {
  expect(chooseFaults([name], [])).toEqual([name]);
  expect(COMMAND_FAULTS).toContain(name);
});

test("a search's fault without a row of its own is injected only if the user names it", () => {
  expect(SIMULATED_FAULTS).toContain("redis-oom");
  expect(chooseFaults([], [])).not.toContain("redis-oom");
});

test("a virtual-time search injects managed-failover only if the user selects it", () => {
  expect(chooseFaults([], [])).not.toContain("managed-failover");
  expect(chooseFaults(["managed-failover"], [])).toEqual(["managed-failover"]);
});
