import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { hasRedis } from "../needs-redis.ts";
import { armOf, folderForTest, latestRun, leftovers, runLock, startHarness, until } from "./run-harness.ts";

// One short run of each kind. test/real-time has the others.

const violated = ({ properties }) => properties.filter(({ state }) => state === "violated").map(({ name }) => name);

test.runIf(hasRedis)(
  "on real processes, a job that outlasts its visibility timeout runs twice without the lock, and not with it",
  async () => {
    const load = ["--workers", "2", "--duration", "500ms", "--rounds", "1", "--rate", "240", "--arrivals", "constant"];
    const jobs = ["--job-time", "constant(900ms)", "--visibility", "200ms", "--faults", "none"];
    const { result, exitCode } = await runLock([...load, ...jobs, "--seed", "1"]);
    expect(armOf(result, "none-literal").jobs.duplicated).toBeGreaterThan(0);
    expect(armOf(result, "set-nx").jobs).toMatchObject({ executed: 2, duplicated: 0, lost: 0 });
    expect(exitCode).toBe(0);
  },
);

test.runIf(hasRedis)("after kill -9, no process of a run is left", async () => {
  const harness = startHarness(["lock", "--workers", "1", "--faults", "none", "--no-control"], folderForTest());
  harness.stderr.on("data", (text) => text.includes("round 1 of 3") && harness.kill("SIGKILL"));
  expect((await harness).signal).toBe("SIGKILL");
  await until(() => leftovers(harness.pid).length === 0);
});

test("in virtual time, a seed gives the same history, and a lease that is shorter than the job fails", async () => {
  const run = async () => {
    const cwd = folderForTest();
    const args = ["--ttl", "500ms", "--job-time", "constant(3s)", "--duration", "1s", "--rounds", "1", "--seed", "5"];
    const { stdout } = await startHarness(["lock", "--virtual", "--faults", "none", ...args, "--json"], cwd);
    const [, ...events] = readFileSync(join(latestRun(cwd), "history.ndjson"), "utf8").split("\n");
    return { result: lockResultSchema.parse(JSON.parse(stdout)), events };
  };
  const [first, second] = [await run(), await run()];
  expect(violated(first.result)).toContain("mutual exclusion");
  expect(first.result.warnings).toEqual(expect.not.arrayContaining([expect.stringContaining("time is not known")]));
  expect(second.events).toEqual(first.events);
});
