import { expect, test } from "vitest";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { lockRegistry } from "../../../workloads/locks/registry.ts";
import { loadWorkload } from "../../fixtures/workloads/load-workload.ts";

test("built-in lock names are unique", () => {
  const names = lockRegistry.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
});

test.each(lockRegistry)(
  "the built-in lock $name exports createLock and has a summary without a full stop",
  async (entry) => {
    expect(typeof (await loadWorkload<LockModule>(entry.module)).createLock).toBe("function");
    expect(entry.summary).toMatch(/^\S.*[^.]$/);
  },
);

test.each(lockRegistry.filter(({ family }) => family === "broken"))(
  "the broken lock $name documents its bug and the scenario and check that catch it",
  (entry) => {
    expect(entry.wrongThought).toMatch(/^\S.*[^.]$/);
    expect(entry.caughtBy).toMatchObject({ scenario: expect.any(String), check: expect.any(String) });
  },
);
