// @module-tag gate
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { hasRedis } from "../needs-redis.ts";
import { folderForTest, latestRun, leftovers, startHarness, until } from "../support/run-harness.ts";

const violated = ({ properties }) => properties.filter(({ state }) => state === "violated").map(({ name }) => name);

test.runIf(hasRedis)("harness lock leaves no process behind after kill -9", async () => {
  const harness = startHarness(["lock", "--workers", "1", "--faults", "none", "--no-control"], folderForTest());
  harness.stderr.on("data", (text) => text.includes("running workers") && harness.kill("SIGKILL"));
  expect((await harness).signal).toBe("SIGKILL");
  await until(() => leftovers(harness.pid).length === 0);
});

test("harness lock --virtual is deterministic for a seed, and fails a TTL that is shorter than the job", async () => {
  const run = async () => {
    const cwd = folderForTest();
    const args = ["--ttl", "500ms", "--job-time", "constant(3s)", "--duration", "1s", "--rounds", "1", "--seed", "5"];
    const { stdout } = await startHarness(["lock", "--virtual", "--faults", "none", ...args, "--json"], cwd);
    const [, ...events] = readFileSync(join(latestRun(cwd), "history.ndjson"), "utf8").split("\n");
    return { result: lockResultSchema.parse(JSON.parse(stdout)), events };
  };
  const [first, second] = [await run(), await run()];
  expect(violated(first.result)).toContain("mutual exclusion");
  expect(first.result.warnings).toEqual(expect.not.arrayContaining([expect.stringContaining("timestamp is unknown")]));
  expect(second.events).toEqual(first.events);
});
