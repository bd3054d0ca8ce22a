// @module-tag long
// @module-tag build

import { describe, expect, test } from "vitest";
import { readStoredRun } from "../../harness/lock/result/recheck.ts";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { canBeAlone, lockAlone } from "../support/one-loopback-address.ts";
import { folderForTest, latestRun, ROUNDS_ONLY } from "../support/run-harness.ts";

describe.runIf(canBeAlone())("harness lock on a machine with only one loopback address", () => {
  test("injects a fault into only the targeted client", async () => {
    const cwd = folderForTest();
    const faults = "error-reply(command=SET, error=OOM, target=client:1-node:1, for=1s)";
    const { stdout, stderr } = await lockAlone(
      ["--duration", "1s", "--visibility", "500ms", ROUNDS_ONLY, "--faults", faults],
      cwd,
    );
    if (stdout === "") throw new Error(stderr);
    const result = lockResultSchema.parse(JSON.parse(stdout));
    expect(result.arms.map(({ jobs }) => jobs.lost)).toEqual([0, 0, 0]);
    expect(result.faults.flatMap(({ error }) => error ?? [])).toEqual([]);
    const { armRounds } = await readStoredRun(latestRun(cwd));
    const refusedWorkers = armRounds
      .flatMap(({ events }) => events)
      .filter(({ op, error }) => op === "acquire" && error?.includes("OOM"))
      .map(({ worker }) => worker);
    expect([...new Set(refusedWorkers)]).toEqual([1]);
  });

  test("rejects faults on replication links, and explains why", async () => {
    const args = ["--topology", "replicated", "--duration", "1s", ROUNDS_ONLY, "--faults", "redis-failover(at=0.2s)"];
    const { exitCode, stderr } = await lockAlone(args, folderForTest());
    expect({ exitCode, stderr }).toEqual({ exitCode: 69, stderr: expect.stringMatching(/one loopback address/) });
  });
});
