// @module-tag gate
// @module-tag build

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { runConverge } from "../../harness/converge/run-converge.ts";

const fixture = (name: string) => fileURLToPath(new URL(`../fixtures/converge/process/${name}`, import.meta.url));

function hasPython(): boolean {
  try {
    execFileSync("python3", ["--version"]);
    return true;
  } catch {
    return false;
  }
}

describe.runIf(hasPython())("CRDT replicas written in Python", () => {
  const ref = (options: Record<string, unknown>) => ({
    name: "python-counter",
    path: fixture("python-counter.ts"),
    options,
  });
  const options = { seed: 1, threads: 0, ops: 20 };

  test("pass the convergence search if they are correct", async () => {
    const { status, crdts } = await runConverge({ ...options, crdts: [ref({})], schedules: 40 });
    expect(crdts[0]!.failures).toEqual([]);
    expect(status).toBe("passed");
    expect(crdts[0]!.schedules).toBe(40);
  });

  test("fail with a short counterexample if they count an increment twice", async () => {
    const { crdts } = await runConverge({ ...options, crdts: [ref({ mistake: true })], schedules: 40 });
    expect(Object.keys(crdts[0]!.failed)).toContain("DOUBLE-COUNT");
    const failure = crdts[0]!.failures.find(({ oracle }) => oracle === "DOUBLE-COUNT")!;
    expect(failure.eventsAfter).toBeLessThanOrEqual(4);
  });
});
